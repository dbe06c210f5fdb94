// An application with the default settings of Kafka's Java clients. It catches every error and tries again, with the
// same client. Its arguments are the settings of the connection. applications.ts describes its input and output.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Application {
  static final Map<String, Object> connection = new HashMap<>();

  static void report(String topic, Exception error) {
    System.out.println("error " + topic + " " + error);
    LockSupport.parkNanos(300_000_000);
  }

  static void produce(String topic, long number) {
    var producer = new KafkaProducer<>(connection, new StringSerializer(), new StringSerializer());
    while (true) {
      try {
        producer.send(new ProducerRecord<>(topic, "key-" + number % 10, "" + number)).get();
        System.out.println("acked " + topic + " " + number++);
        Thread.sleep(100);
      } catch (Exception error) {
        report(topic, error);
      }
    }
  }

  static void consume(String topic, String group) {
    var settings = new HashMap<>(connection);
    settings.put("group.id", group);
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    while (isRunning) {
      try {
        for (var record : consumer.poll(Duration.ofMillis(500))) System.out.println("read " + group + " " + record.value());
      } catch (Exception error) {
        report(topic, error);
      }
    }
    consumer.close();
  }

  static volatile boolean isRunning = true;

  public static void main(String[] args) {
    for (String setting : args) connection.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      String[] words = input.nextLine().split(" ");
      boolean isProducer = words[0].equals("produce");
      var thread = new Thread(isProducer ? () -> produce(words[1], Long.parseLong(words[2])) : () -> consume(words[1], words[2]));
      thread.setDaemon(isProducer);
      thread.start();
    }
    isRunning = false;
  }
}
