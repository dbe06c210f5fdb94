// Writes JSON records of about 200 bytes with Kafka's own producer. There is one producer for each CODEC:BATCH_BYTES, and
// they take turns, so their batches alternate in each partition. Keys repeat, so that compaction leaves gaps.
// java Shapes BOOTSTRAP TOPIC RECORDS plain|transactional CODEC:BATCH_BYTES ...
import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

public class Shapes {
  static final int RECORDS_PER_TRANSACTION = 3000;
  static final Random random = new Random(1);

  static String id() {
    return Long.toString(random.nextLong() >>> 12, 36);
  }

  static String json(int at) {
    return "{\"id\":\"" + id() + id() + "\",\"type\":\"order.updated\",\"user\":\"" + id() + "\",\"at\":" + (1_800_000_000_000L + at)
        + ",\"status\":\"confirmed\",\"amount\":" + at % 9973 + ",\"currency\":\"EUR\",\"source\":\"checkout-service\",\"trace\":\"" + id() + id() + "\"}";
  }

  static void stopOnError(RecordMetadata stored, Exception error) {
    if (error == null) return;
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  }

  public static void main(String[] args) {
    int records = Integer.parseInt(args[2]);
    boolean transactional = args[3].equals("transactional");
    List<Producer<String, String>> producers = new ArrayList<>();
    for (String each : Arrays.asList(args).subList(4, args.length)) {
      Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0], "compression.type", each.split(":")[0],
          "batch.size", each.split(":")[1], "linger.ms", 1000, "buffer.memory", 1 << 20));
      if (transactional) config.put("transactional.id", args[1] + producers.size());
      producers.add(new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()));
    }
    if (transactional) producers.forEach(Producer::initTransactions);
    for (int from = 0; from < records; from += RECORDS_PER_TRANSACTION) {
      if (transactional) producers.forEach(Producer::beginTransaction);
      for (int at = from; at < Math.min(records, from + RECORDS_PER_TRANSACTION); at++)
        producers.get(at % producers.size()).send(new ProducerRecord<>(args[1], "key-" + random.nextInt(2 * records), json(at)), Shapes::stopOnError);
      if (transactional) producers.forEach(Producer::commitTransaction);
    }
    producers.forEach(Producer::close);
  }
}
