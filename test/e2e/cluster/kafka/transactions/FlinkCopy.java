import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies one topic to another with Flink's exactly-once sink, from the latest checkpoint if there is one. Its arguments are the servers,
 * the two topics and a directory for checkpoints.
 */
public class FlinkCopy {
  public static void main(String[] args) throws Exception {
    Path checkpoints = Files.createDirectories(Path.of(args[3]));
    Configuration configuration = new Configuration();
    for (String key : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) configuration.setString(key, "127.0.0.1");
    configuration.setString("execution.checkpointing.interval", "1s");
    configuration.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
    configuration.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
    try (var files = Files.walk(checkpoints)) {
      files.filter(file -> file.endsWith("_metadata"))
          .max(Comparator.comparingLong(file -> file.toFile().lastModified()))
          .ifPresent(file -> configuration.setString("execution.state-recovery.path", file.toUri().toString()));
    }

    SimpleStringSchema text = new SimpleStringSchema();
    KafkaSource<String> source = KafkaSource.<String>builder().setBootstrapServers(args[0]).setTopics(args[1]).setValueOnlyDeserializer(text).build();
    KafkaSink<String> sink = KafkaSink.<String>builder()
        .setBootstrapServers(args[0])
        .setRecordSerializer(KafkaRecordSerializationSchema.builder().setTopic(args[2]).setValueSerializationSchema(text).build())
        .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
        .setTransactionalIdPrefix(args[2])
        .build();
    StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(2, configuration);
    environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input").sinkTo(sink);
    environment.execute();
  }
}
