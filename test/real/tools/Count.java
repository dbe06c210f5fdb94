// A Kafka Streams application that counts the records of `clicks` exactly once, through a repartition topic. It ends with
// its input. Arguments: the brokers, and the state directory.
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

public class Count {
  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.putAll(Map.of("bootstrap.servers", arguments[0], "state.dir", arguments[1], "application.id", "count",
        "processing.guarantee", "exactly_once_v2", "repartition.purge.interval.ms", 500, "session.timeout.ms", 10000,
        "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
    var builder = new StreamsBuilder();
    builder.<String, String>stream("clicks").groupBy((key, value) -> "all")
        .count(Materialized.as(Stores.inMemoryKeyValueStore("n"))).toStream().mapValues(n -> "" + n).to("totals");
    try (var streams = new KafkaStreams(builder.build(), settings)) {
      streams.start();
      System.in.readAllBytes();
    }
  }
}
