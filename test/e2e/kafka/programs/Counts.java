import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.StateRestoreListener;

/** Counts the values of the topic `words`, in total and per minute. Its arguments are the server's address and a state directory. */
public class Counts {
  public static void main(String[] args) {
    Properties properties = new Properties();
    properties.put("application.id", "counts");
    properties.put("bootstrap.servers", args[0]);
    properties.put("state.dir", args[1]);
    properties.put("default.key.serde", Serdes.StringSerde.class);
    properties.put("default.value.serde", Serdes.StringSerde.class);
    // Only saves time: results are written at each commit.
    properties.put("commit.interval.ms", 500);

    StreamsBuilder builder = new StreamsBuilder();
    KGroupedStream<String, String> words = builder.<String, String>stream("words").groupBy((key, word) -> word);
    words.count(Materialized.as("total")).toStream().mapValues(String::valueOf).to("totals");
    words
        .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofHours(1)))
        .count(Materialized.as("window"))
        .toStream()
        .map((window, count) -> KeyValue.pair(window.key() + "@" + window.window().start(), String.valueOf(count)))
        .to("windows");

    KafkaStreams streams = new KafkaStreams(builder.build(), properties);
    streams.setGlobalStateRestoreListener(new StateRestoreListener() {
      public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

      public void onBatchRestored(TopicPartition partition, String store, long end, long count) {}

      public void onRestoreEnd(TopicPartition partition, String store, long count) {
        System.out.println("restored " + count + " records of " + store);
      }
    });
    CloseOptions leave = CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(leave)));
    streams.start();
  }
}
