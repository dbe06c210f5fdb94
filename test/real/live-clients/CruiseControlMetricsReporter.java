// Stands in for Cruise Control's metrics reporter, under its class name. Like the real one, it runs inside each broker,
// creates its topic, and keeps writing to it; here every second instead of every minute.
package com.linkedin.kafka.cruisecontrol.metricsreporter;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.common.serialization.StringSerializer;

public class CruiseControlMetricsReporter implements MetricsReporter {
  public void configure(Map<String, ?> settings) {
    String topic = settings.get("cruise.control.metrics.topic").toString();
    String firstListener = settings.get("listeners").toString().split(",")[0];
    Map<String, Object> connection = Map.of("bootstrap.servers", firstListener.replaceAll(".*://", ""));
    Thread writer = new Thread(() -> {
      for (;;) {
        try {
          report(connection, topic);
        } catch (Exception error) {
          System.err.println("the metrics reporter starts again: " + error);
        }
      }
    });
    writer.setDaemon(true);
    writer.start();
  }

  private static void report(Map<String, Object> connection, String topic) throws Exception {
    Thread.sleep(1000);
    try (Admin admin = Admin.create(connection)) {
      if (!admin.listTopics().names().get().contains(topic))
        admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
    }
    try (var producer = new KafkaProducer<>(connection, new StringSerializer(), new StringSerializer())) {
      for (;;) {
        producer.send(new ProducerRecord<>(topic, Long.toString(System.currentTimeMillis()))).get();
        Thread.sleep(1000);
      }
    }
  }

  public void init(List<KafkaMetric> metrics) {}

  public void metricChange(KafkaMetric metric) {}

  public void metricRemoval(KafkaMetric metric) {}

  public void close() {}
}
