// Applications that depend on transactions, and their judge. Arguments: a command, the bootstrap servers, a folder.
//   work: until its input ends, writes 1,000 words a second, counts them exactly once with Kafka Streams, and lets four
//         producers write transfers to two topics.
//   judge PREFIX...: for each restored copy of the topics, lets a new instance of the counter catch up, and prints a line.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

public class Transactions {
  static String bootstrap, folder;
  static volatile boolean working = true;

  static Properties settings(String... pairs) {
    var all = new Properties();
    all.put("bootstrap.servers", bootstrap);
    for (String pair : pairs) all.put(pair.split("=")[0], pair.split("=")[1]);
    return all;
  }

  /** Its internal topics are named after its id, so the prefix of a restore gives them to another application. */
  static KafkaStreams startCounter(String prefix, int threads) {
    var builder = new StreamsBuilder();
    builder.stream(prefix + "words", Consumed.with(Serdes.String(), Serdes.String()))
        .groupBy((key, word) -> word, Grouped.with("by-word", Serdes.String(), Serdes.String()))
        .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
        .toStream().mapValues(Object::toString).to(prefix + "counts", Produced.with(Serdes.String(), Serdes.String()));
    // Kafka purges the repartition topic and compacts the changelog while kdr reads them.
    var streams = new KafkaStreams(builder.build(), settings("application.id=" + prefix + "count", "state.dir=" + folder,
        "processing.guarantee=exactly_once_v2", "commit.interval.ms=100", "num.stream.threads=" + threads,
        "producer.transaction.timeout.ms=60000", "repartition.purge.interval.ms=15000", "topic.segment.ms=20000",
        "topic.min.cleanable.dirty.ratio=0.01"));
    streams.start();
    return streams;
  }

  static Void writeWords() throws Exception {
    try (var producer = new KafkaProducer<>(settings("linger.ms=20"), new StringSerializer(), new StringSerializer())) {
      for (long n = 0, began = System.currentTimeMillis(); working; n++) {
        producer.send(new ProducerRecord<>("words", "k" + n, "w" + n % 50));
        while (n > System.currentTimeMillis() - began) Thread.sleep(10);
      }
    }
    return null;
  }

  /** The first teller does not pause; every tenth transfer is aborted. */
  static Void writeTransfers(int teller) throws Exception {
    try (var producer = new KafkaProducer<>(settings("transactional.id=teller-" + teller), new StringSerializer(), new StringSerializer())) {
      producer.initTransactions();
      for (long n = 0; working; n++) {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("debit", teller + "-" + n, n % 10 == 9 ? "aborted" : "1")).get();
        Thread.sleep((long) (Math.random() * 150 * teller));
        producer.send(new ProducerRecord<>("credit", teller + "-" + n, "1"));
        if (n % 10 == 9) producer.abortTransaction();
        else producer.commitTransaction();
      }
    }
    return null;
  }

  static Map<TopicPartition, OffsetAndMetadata> offsetsOf(Admin admin, String group) throws Exception {
    return admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
  }

  static void work(Admin admin) throws Exception {
    admin.createTopics(List.of("words", "counts", "debit", "credit").stream()
        .map(name -> new NewTopic(name, Optional.of(2), Optional.empty())).toList()).all().get();
    var pool = Executors.newCachedThreadPool();
    List<Future<Void>> writers = new ArrayList<>(List.of(pool.submit(Transactions::writeWords)));
    for (int teller : new int[] {0, 1, 2, 3}) writers.add(pool.submit(() -> writeTransfers(teller)));
    var counter = startCounter("", 2);
    while (counter.state() != KafkaStreams.State.RUNNING || offsetsOf(admin, "count").size() < 4) Thread.sleep(500);
    System.out.println("working");
    System.in.readAllBytes();
    working = false;
    for (var writer : writers) writer.get();
    counter.close();
    admin.removeMembersFromConsumerGroup("count", new RemoveMembersFromConsumerGroupOptions()).all().get();
  }

  /** The committed records of a topic; with a group, those that it has not read. */
  static List<ConsumerRecord<String, String>> read(String topic, String... group) {
    var config = settings(group);
    config.putAll(settings("isolation.level=read_committed", "enable.auto.commit=false", "auto.offset.reset=earliest",
        "fetch.max.wait.ms=20", "max.poll.records=100000"));
    List<ConsumerRecord<String, String>> found = new ArrayList<>();
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      var partitions = List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1));
      consumer.assign(partitions);
      var ends = consumer.endOffsets(partitions);
      while (partitions.stream().anyMatch(at -> consumer.position(at) < ends.get(at))) consumer.poll(Duration.ofMillis(50)).forEach(found::add);
    }
    return found;
  }

  /** A committed offset is visible only after the marker in its own partition, and the other markers may be later. */
  static boolean hasCaughtUp(Admin admin, String prefix) throws Exception {
    String group = "group.id=" + prefix + "count";
    for (String topic : List.of("words", "count-by-word-repartition")) {
      if (!read(prefix + topic, group).isEmpty()) return false;
      for (var one : admin.listTransactions().all().get())
        if (one.transactionalId().startsWith(prefix) && !one.state().toString().matches("Empty|Complete.*")) return false;
    }
    return true;
  }

  static String judge(Admin admin, String prefix) throws Exception {
    var offsets = new HashMap<>(offsetsOf(admin, "count"));
    offsets.keySet().removeIf(at -> !at.topic().startsWith(prefix));
    admin.alterConsumerGroupOffsets(prefix + "count", offsets).all().get();
    var counter = startCounter(prefix, 1);
    while (!hasCaughtUp(admin, prefix)) Thread.sleep(500);
    counter.close();
    Map<String, Long> expected = new HashMap<>(), counted = new HashMap<>();
    for (var record : read(prefix + "words")) expected.merge(record.value(), 1L, Long::sum);
    for (var record : read(prefix + "counts")) counted.put(record.key(), Long.parseLong(record.value()));
    Map<String, Integer> balances = new HashMap<>();
    for (var record : read(prefix + "debit")) balances.merge(record.key(), record.value().equals("1") ? -1 : -100, Integer::sum);
    for (var record : read(prefix + "credit")) balances.merge(record.key(), 1, Integer::sum);
    return String.format("{\"prefix\":\"%s\",\"words\":%d,\"wrongCounts\":%d,\"transfers\":%d,\"wrongTransfers\":%d}", prefix,
        expected.values().stream().mapToLong(n -> n).sum(), expected.keySet().stream().filter(word -> !expected.get(word).equals(counted.get(word))).count(),
        balances.size(), balances.values().stream().filter(balance -> balance != 0).count());
  }

  public static void main(String[] args) throws Exception {
    bootstrap = args[1];
    folder = args[2];
    try (Admin admin = Admin.create(settings())) {
      if (args[0].equals("work")) work(admin);
      else {
        var pool = Executors.newFixedThreadPool(4);
        for (var line : Arrays.stream(args).skip(3).map(prefix -> pool.submit(() -> judge(admin, prefix))).toList()) System.out.println(line.get());
      }
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }
}
