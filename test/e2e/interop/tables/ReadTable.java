import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.Table;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.expressions.Expression;
import org.apache.iceberg.expressions.Expressions;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.iceberg.rest.RESTCatalog;

/** Reads a table with Iceberg's Java library. The arguments and the output are those of `readers.ts`. */
public class ReadTable {
  public static void main(String[] args) throws Exception {
    Table table = load(args[0], args[1], args[2], args[3]);
    List<List<Number>> results = new ArrayList<>();
    for (String filter : Arrays.copyOfRange(args, 4, args.length)) {
      List<Long> values = new ArrayList<>();
      try (var rows = IcebergGenerics.read(table).where(parse(new ObjectMapper().readTree(filter))).build()) {
        rows.forEach(row -> values.add((Long) row.getField("n")));
      }
      results.add(List.of(values.size(), new HashSet<>(values).size(), values.stream().mapToLong(n -> n).sum()));
    }
    System.out.println(results);
    System.exit(0);
  }

  static Table load(String uri, String name, String endpoint, String token) {
    if (uri.isEmpty()) return new HadoopTables(new Configuration()).load(name);
    Map<String, String> properties = new HashMap<>(Map.of("uri", uri));
    if (!endpoint.isEmpty()) properties.putAll(Map.of("s3.endpoint", endpoint, "s3.path-style-access", "true"));
    if (!token.isEmpty()) properties.put("token", token);
    RESTCatalog catalog = new RESTCatalog();
    catalog.setConf(new Configuration());
    catalog.initialize("pico", properties);
    TableIdentifier identifier = TableIdentifier.parse(name);
    if (!catalog.listTables(identifier.namespace()).contains(identifier)) throw new IllegalStateException(name + " is not listed");
    return catalog.loadTable(identifier);
  }

  static Expression parse(JsonNode filter) {
    String column = filter.get(0).asText();
    JsonNode node = filter.get(2);
    if (node.isNull()) return Expressions.isNull(column);
    Object value = node.isTextual() ? node.asText() : node.isBoolean() ? node.asBoolean() : node.numberValue();
    return switch (filter.get(1).asText()) {
      // Unlike SQL, the library takes null for the lowest value.
      case "<" -> Expressions.and(Expressions.notNull(column), Expressions.lessThan(column, value));
      case ">=" -> Expressions.greaterThanOrEqual(column, value);
      default -> Expressions.equal(column, value);
    };
  }
}
