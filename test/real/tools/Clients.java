// Kafka's own clients for the tests of a restore. Arguments: bootstrap, and what each case names. Also a remote storage
// that accepts everything and keeps nothing, so that a broker can start with tiered storage.
import java.io.InputStream;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.server.log.remote.storage.*;

public class Clients {
  static String bootstrap;

  static Map<String, Object> settings(String... more) {
    Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
    for (String each : more) all.put(each.split("=")[0], each.split("=")[1]);
    return all;
  }

  static KafkaConsumer<String, String> consumer(String group, String protocol) {
    var all = settings("group.id=" + group, "group.protocol=" + protocol, "client.id=app", "allow.auto.create.topics=false");
    return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
  }

  static KafkaShareConsumer<String, String> worker(String group, String topic) {
    var worker = new KafkaShareConsumer<>(settings("group.id=" + group, "client.id=app"), new StringDeserializer(), new StringDeserializer());
    worker.subscribe(List.of(topic));
    return worker;
  }

  public static void main(String[] args) throws Exception {
    bootstrap = args[0];
    switch (args[1]) {
      case "work" -> { // share group, topic: accepts records until no more come, and prints their values
        try (var worker = worker(args[2], args[3])) {
          for (long until = System.currentTimeMillis() + 90_000; System.currentTimeMillis() < until; ) {
            var records = worker.poll(Duration.ofMillis(300));
            if (records.isEmpty()) continue;
            records.forEach(record -> System.out.println(record.value()));
            worker.commitSync();
            until = System.currentTimeMillis() + 3000;
          }
        }
      }
      case "run" -> { // topic to read, topic to write: a group of each kind, and a transaction that stays open
        var classic = consumer("classic", "classic");
        var modern = consumer("modern", "consumer");
        var pattern = consumer("pattern", "consumer");
        classic.subscribe(List.of(args[2]));
        modern.subscribe(List.of(args[2]));
        pattern.subscribe(new SubscriptionPattern(args[2].substring(0, 3) + ".*"));
        var worker = worker("shared", args[2]);
        var producer = new KafkaProducer<>(settings("transactional.id=teller", "transaction.timeout.ms=600000"), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(args[3], "open")).get();
        System.out.println("running");
        while (true) {
          for (var each : List.of(classic, modern, pattern)) each.poll(Duration.ofMillis(200));
          worker.poll(Duration.ofMillis(200));
        }
      }
      default -> throw new IllegalArgumentException(args[1]);
    }
  }

  public static class NoStorage implements RemoteStorageManager {
    public void configure(Map<String, ?> settings) {}
    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data) { return Optional.empty(); }
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int from) { return InputStream.nullInputStream(); }
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int from, int to) { return InputStream.nullInputStream(); }
    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) { return InputStream.nullInputStream(); }
    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {}
    public void close() {}
  }
}
