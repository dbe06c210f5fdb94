// Creates topics as `kafka-topics --create` does, one after another, but in one JVM: a thousand starts of Java would be measured otherwise.
// It ends when every partition has a leader that answers, and its records.
// java Topics BOOTSTRAP RECORDS NAME:PARTITIONS:REPLICAS ...; without REPLICAS, the topic exists and only gets the records.
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.TopicCommand;

public class Topics {
  /** A broker may not know a topic yet that the controller has just created. */
  static boolean answered(Admin admin, List<TopicPartition> all) throws Exception {
    try {
      admin.listOffsets(all.stream().collect(Collectors.toMap(at -> at, at -> OffsetSpec.latest()))).all().get();
      return true;
    } catch (ExecutionException thrown) {
      if (thrown.getCause() instanceof UnknownTopicOrPartitionException) return false;
      throw thrown;
    }
  }

  public static void main(String[] args) throws Exception {
    int records = Integer.parseInt(args[1]);
    List<TopicPartition> all = new ArrayList<>();
    // TopicCommand ends its process, successful or not.
    Exit.setExitProcedure((status, message) -> { if (status != 0) Runtime.getRuntime().halt(status); });
    for (String each : Arrays.asList(args).subList(2, args.length)) {
      String[] topic = each.split(":");
      if (topic.length > 2) TopicCommand.main("--bootstrap-server", args[0], "--create", "--topic", topic[0], "--partitions", topic[1], "--replication-factor", topic[2]);
      for (int partition = 0; partition < Integer.parseInt(topic[1]); partition++) all.add(new TopicPartition(topic[0], partition));
    }
    Map<String, Object> client = Map.of("bootstrap.servers", args[0], "default.api.timeout.ms", 600_000, "linger.ms", 20);
    try (Admin admin = Admin.create(client)) {
      while (!answered(admin, all)) Thread.sleep(20);
    }
    try (var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
      List<Future<RecordMetadata>> sent = new ArrayList<>();
      for (int n = 0; n < records; n++) {
        for (TopicPartition at : all) sent.add(producer.send(new ProducerRecord<>(at.topic(), at.partition(), "key-" + n, "value-" + n)));
        // The answers to millions of records would fill the heap.
        if (sent.size() < 100_000 && n < records - 1) continue;
        for (var each : sent) each.get();
        sent.clear();
      }
    }
  }
}
