// Applications of a pair, with a ledger of what Kafka has acknowledged to them: a plain producer, a transactional one that
// aborts every fifth transaction, and a consumer group. Each line of the input gets one line of JSON.
//   orders|payments|billing ADDRESS   runs that client there, and "-" stops it
//   audit ADDRESS                     compares the ledger with that cluster, and with what the group has read
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

public class Ledger {
  static final List<String> TOPICS = List.of("orders", "payments");
  static final Set<String> acknowledged = ConcurrentHashMap.newKeySet(), aborted = ConcurrentHashMap.newKeySet();
  static final Queue<String> read = new ConcurrentLinkedQueue<>();
  static final Map<String, String> addresses = new ConcurrentHashMap<>();
  static final AtomicLong sent = new AtomicLong(), refused = new AtomicLong();

  static Map<String, Object> settings(String address) {
    return new HashMap<>(Map.of("bootstrap.servers", address, "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
        "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"app\" password=\"app\";",
        "metadata.max.age.ms", 2000, "max.block.ms", 10000, "isolation.level", "read_committed",
        "enable.auto.commit", false, "auto.offset.reset", "earliest", "allow.auto.create.topics", false));
  }

  static void produce(String topic, String address, BooleanSupplier goesOn) throws Exception {
    var settings = settings(address);
    boolean transacts = topic.equals("payments");
    if (transacts) settings.putAll(Map.of("transactional.id", topic, "transaction.timeout.ms", 20000));
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    try {
      if (transacts) producer.initTransactions();
      for (int round = 1; goesOn.getAsBoolean(); round++) {
        if (transacts) producer.beginTransaction();
        var answers = new LinkedHashMap<String, Future<?>>();
        for (int i = 0; i < 40; i++) {
          String id = topic + sent.incrementAndGet();
          answers.put(id, producer.send(new ProducerRecord<>(topic, id, id), (at, error) -> {
            if (error == null && !transacts) acknowledged.add(id);
            if (error instanceof org.apache.kafka.common.errors.TopicAuthorizationException) refused.incrementAndGet();
          }));
        }
        for (var answer : answers.values()) answer.get(10, TimeUnit.SECONDS);
        Thread.sleep(200);
        if (!transacts) continue;
        if (round % 5 == 0) producer.abortTransaction();
        else producer.commitTransaction();
        (round % 5 == 0 ? aborted : acknowledged).addAll(answers.keySet());
      }
    } finally {
      producer.close(Duration.ofSeconds(1));
    }
  }

  static void consume(String address, BooleanSupplier goesOn) {
    var settings = settings(address);
    settings.putAll(Map.of("group.id", "billing", "session.timeout.ms", 20000));
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    try {
      consumer.subscribe(TOPICS);
      while (goesOn.getAsBoolean()) {
        for (var record : consumer.poll(Duration.ofMillis(200))) read.add(record.value());
        consumer.commitSync(Duration.ofSeconds(15));
      }
    } finally {
      consumer.close(Duration.ofSeconds(5));
    }
  }

  /** After an error a client starts again, as under a supervisor. So the producers keep trying behind a fence. */
  static void supervise(String client) {
    for (var shown = new HashSet<String>();;) try {
      Thread.sleep(500);
      String address = addresses.getOrDefault(client, "-");
      BooleanSupplier goesOn = () -> address.equals(addresses.get(client));
      if (address.equals("-")) continue;
      if (client.equals("billing")) consume(address, goesOn);
      else produce(client, address, goesOn);
    } catch (Exception error) {
      if (shown.add(error.toString())) System.err.println(client + ": " + error);
    }
  }

  static String audit(String address) {
    var due = Set.copyOf(acknowledged);
    var log = new ArrayList<String>();
    try (var consumer = new KafkaConsumer<>(settings(address), new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(TOPICS.stream().flatMap(topic -> consumer.partitionsFor(topic).stream())
          .map(each -> new TopicPartition(each.topic(), each.partition())).toList());
      var ends = consumer.endOffsets(consumer.assignment());
      while (ends.keySet().stream().anyMatch(at -> consumer.position(at) < ends.get(at)))
        for (var record : consumer.poll(Duration.ofMillis(200))) log.add(record.value());
    }
    var got = List.copyOf(read);
    Set<String> stored = new HashSet<>(log), seen = new HashSet<>(got);
    return "{\"acknowledged\":%d,\"refused\":%d,\"lost\":%d,\"doubled\":%d,\"skipped\":%d,\"reread\":%d,\"abortedShown\":%d}".formatted(
        due.size(), refused.get(), due.stream().filter(id -> !stored.contains(id)).count(), log.size() - stored.size(),
        due.stream().filter(id -> !seen.contains(id)).count(), got.size() - seen.size(),
        aborted.stream().filter(id -> stored.contains(id) || seen.contains(id)).count());
  }

  public static void main(String[] arguments) {
    var out = System.out;
    System.setOut(System.err);
    for (String client : List.of("orders", "payments", "billing")) {
      var thread = new Thread(() -> supervise(client));
      thread.setDaemon(true);
      thread.start();
    }
    for (var in = new Scanner(System.in); in.hasNextLine(); ) {
      String[] words = in.nextLine().split(" ");
      addresses.put(words[0], words[1]);
      out.println(words[0].equals("audit") ? audit(words[1]) : "{}");
    }
  }
}
