import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * The driver for kafka-clients and Kafka's tools. A JVM is slow to start, so one serves all commands: it reads one per line, and
 * answers each with a line that has "result" or "error". See ../drivers.ts for the commands.
 */
public class Driver {
  /** Unwinds a tool that asks to end the process. */
  static class ToolExit extends Error {}

  public static void main(String[] args) throws IOException {
    var json = new ObjectMapper();
    var commands = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    var answers = new PrintStream(System.out, true, UTF_8);
    for (String line; (line = commands.readLine()) != null; ) {
      Object answer;
      try {
        answer = Map.of("result", run(json.readTree(line)));
      } catch (Exception | LinkageError error) {
        var trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        answer = Map.of("error", trace.toString());
      }
      answers.println(json.writeValueAsString(answer));
    }
  }

  static Object run(JsonNode command) throws Exception {
    return switch (command.get("name").asText()) {
      case "produce" -> produce(command);
      case "consume" -> consume(command);
      case "readToEnd" -> readToEnd(command);
      default -> runTool(command);
    };
  }

  static Properties settingsOf(JsonNode command) {
    var settings = new Properties();
    settings.put("bootstrap.servers", command.get("address").asText());
    var login = command.get("login");
    if (login == null) return settings;
    settings.put("security.protocol", "SASL_SSL");
    settings.put("sasl.mechanism", "PLAIN");
    var module = "org.apache.kafka.common.security.plain.PlainLoginModule required username=%s password=%s;";
    settings.put("sasl.jaas.config", module.formatted(login.get("user"), login.get("password")));
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", login.get("caPath").asText());
    return settings;
  }

  static Object produce(JsonNode command) throws Exception {
    var settings = settingsOf(command);
    if (command.has("codec")) settings.put("compression.type", command.get("codec").asText());
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      var sends = new ArrayList<Future<RecordMetadata>>();
      for (var source : command.get("records")) {
        var record = new ProducerRecord<>(command.get("topic").asText(), source.get("key").textValue(), source.get("value").textValue());
        for (var header : source.get("headers")) {
          record.headers().add(header.get(0).asText(), header.get(1).isNull() ? null : header.get(1).asText().getBytes(UTF_8));
        }
        sends.add(producer.send(record));
      }
      for (var send : sends) send.get();
    }
    return List.of();
  }

  static Object consume(JsonNode command) {
    var settings = settingsOf(command);
    if (command.has("protocol")) settings.put("group.protocol", command.get("protocol").asText());
    settings.put("group.id", command.get("group").asText());
    settings.put("auto.offset.reset", "earliest");
    var records = new ArrayList<Object>();
    // Closing the consumer commits.
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(command.get("topic").asText()));
      while (records.size() < command.get("count").asInt()) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) records.add(describe(record));
      }
    }
    return records;
  }

  /** Reads as Connect and Streams do when they restore their state. */
  static Object readToEnd(JsonNode command) {
    var partition = new TopicPartition(command.get("topic").asText(), 0);
    var records = new ArrayList<Object>();
    try (var consumer = new KafkaConsumer<>(settingsOf(command), new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(partition));
      consumer.seek(partition, command.get("offset").asLong());
      long end = consumer.endOffsets(List.of(partition)).get(partition);
      while (consumer.position(partition) < end) {
        for (var record : consumer.poll(Duration.ofMillis(100))) records.add(describe(record));
      }
    }
    return records;
  }

  static Object describe(ConsumerRecord<String, String> record) {
    var headers = new ArrayList<Object>();
    for (Header header : record.headers()) {
      headers.add(Arrays.asList(header.key(), header.value() == null ? null : new String(header.value(), UTF_8)));
    }
    var fields = new HashMap<String, Object>(Map.of("headers", headers, "partition", record.partition(), "offset", record.offset()));
    fields.put("key", record.key());
    fields.put("value", record.value());
    return fields;
  }

  /** Calls the tool's main method as its shell script does, with standard streams of its own. */
  static Object runTool(JsonNode command) throws Exception {
    var args = new ArrayList<String>();
    for (var arg : command.get("args")) args.add(arg.asText());
    var stdout = new ByteArrayOutputStream();
    var stderr = new ByteArrayOutputStream();
    System.setIn(new ByteArrayInputStream(command.get("input").asText().getBytes(UTF_8)));
    System.setOut(new PrintStream(stdout, true, UTF_8));
    System.setErr(new PrintStream(stderr, true, UTF_8));
    var exitCodes = new ArrayList<Integer>();
    Exit.setExitProcedure((code, message) -> {
      exitCodes.add(code);
      throw new ToolExit();
    });
    try {
      var tool = Class.forName("org.apache.kafka.tools." + command.get("tool").asText());
      tool.getMethod("main", String[].class).invoke(null, (Object) args.toArray(String[]::new));
    } catch (InvocationTargetException error) {
      if (!(error.getCause() instanceof ToolExit)) throw error;
    }
    var exitCode = exitCodes.isEmpty() ? 0 : exitCodes.get(0);
    return Map.of("exitCode", exitCode, "stdout", stdout.toString(UTF_8), "stderr", stderr.toString(UTF_8));
  }
}
