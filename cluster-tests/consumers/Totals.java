import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.types.Row;

/**
 * Lets Flink compute totals from files of changes. The arguments are the columns, the select list, and then pairs of a format
 * and a file. It prints the final totals of each file on one line.
 */
public class Totals {
    public static void main(String[] arguments) throws Exception {
        TableEnvironment flink = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
        flink.getConfig().set("parallelism.default", "1");
        for (String role : new String[] {"rest", "jobmanager", "taskmanager"}) {
            flink.getConfig().set(role + (role.equals("rest") ? ".bind-address" : ".bind-host"), "127.0.0.1");
        }
        for (int at = 2; at < arguments.length; at += 2) {
            String source = "CREATE TABLE t%d (%s) WITH ('connector' = 'filesystem', 'format' = '%s', 'path' = '%s')";
            flink.executeSql(source.formatted(at, arguments[0], arguments[at], arguments[at + 1]));
            Row last = null;
            try (var rows = flink.executeSql("SELECT %s FROM t%d".formatted(arguments[1], at)).collect()) {
                while (rows.hasNext()) {
                    last = rows.next();
                }
            }
            String[] totals = new String[last.getArity()];
            for (int field = 0; field < totals.length; field++) {
                totals[field] = String.valueOf(last.getField(field));
            }
            System.out.println(String.join("|", totals));
        }
        System.exit(0);
    }
}
