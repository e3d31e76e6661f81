import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/**
 * Copies one topic to another through a repartition topic and a store. A value that the store counts twice is marked, so an update of the
 * store that outlives its transaction shows too. Its arguments are the servers, the two topics and a state directory.
 */
public class StreamsCopy {
  public static void main(String[] args) {
    Properties properties = new Properties();
    properties.put("application.id", args[2]);
    properties.put("bootstrap.servers", args[0]);
    properties.put("state.dir", args[3]);
    properties.put("default.key.serde", Serdes.StringSerde.class);
    properties.put("default.value.serde", Serdes.StringSerde.class);
    properties.put("processing.guarantee", "exactly_once_v2");

    StreamsBuilder builder = new StreamsBuilder();
    builder.<String, String>stream(args[1])
        .groupBy((key, value) -> value)
        .count()
        .toStream()
        .mapValues((value, count) -> count == 1 ? value : value + " counted " + count + " times")
        .to(args[2]);

    KafkaStreams streams = new KafkaStreams(builder.build(), properties);
    streams.setStateListener((state, before) -> {
      if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
    });
    streams.start();
  }
}
