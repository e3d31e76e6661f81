import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends each line of its input as a record, and then prints "ok" or the error. Its arguments are the bootstrap addresses, the topic,
 * and optionally a transactional id, with which each record is a transaction.
 */
public class LineProducer {
  public static void main(String[] args) throws Exception {
    boolean isTransactional = args.length > 2;
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", args[0], "enable.metrics.push", false));
    if (isTransactional) settings.put("transactional.id", args[2]);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      if (isTransactional) producer.initTransactions();
      var input = new BufferedReader(new InputStreamReader(System.in));
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        try {
          if (isTransactional) producer.beginTransaction();
          producer.send(new ProducerRecord<>(args[1], line)).get();
          if (isTransactional) producer.commitTransaction();
          System.out.println("ok");
        } catch (Exception error) {
          if (isTransactional) producer.abortTransaction();
          System.out.println(error.toString().replace('\n', ' '));
        }
      }
    }
  }
}
