// Counts the records of `orders` into `totals`. Its arguments are settings. It exits if Kafka Streams gives up.
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;

public class OrderCount {
  public static void main(String[] settings) {
    Properties properties = new Properties();
    for (String setting : settings) properties.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);

    StreamsBuilder builder = new StreamsBuilder();
    builder
        .stream("orders", Consumed.with(Serdes.String(), Serdes.String()))
        .groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
        .count()
        .toStream()
        .mapValues(count -> count.toString())
        .to("totals", Produced.with(Serdes.String(), Serdes.String()));

    KafkaStreams streams = new KafkaStreams(builder.build(), properties);
    streams.setStateListener((state, before) -> {
      if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
    });
    streams.start();
  }
}
