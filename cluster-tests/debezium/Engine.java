// Debezium's embedded engine with its MySQL connector: what feeds are compared with, and measured against.
//
//     java -cp "$DIR/*" Engine.java --port P --schema S --from FILE:POS --rows N [--quiet] [--patience SECONDS] [key=value…]
//
// `scripts/install-debezium` fills DIR. Reads the binlog of 127.0.0.1:P as root from that place, where the tables must
// be as they are now, and writes {"key":…,"value":…} for each of N row changes, unless --quiet. The last line is
// {"rows":N,"took_ms":…,"cpu_ms":…}, from the first change to the last. key=value are properties of the connector.
// With --until TEXT it ends at the first row that contains TEXT. Without --from, snapshot.mode=initial must be given.
// The connector refuses MariaDB, and Debezium's connector for that is not among the jars.
// Status 1: Debezium failed, or no change came for --patience seconds (60). Status 2: bad arguments.

import static java.nio.charset.StandardCharsets.UTF_8;

import com.github.shyiko.mysql.binlog.GtidSet;
import com.sun.management.OperatingSystemMXBean;
import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.JsonByteArray;
import java.io.*;
import java.lang.management.ManagementFactory;
import java.nio.file.*;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.*;

public class Engine {
    static final String NAME = "debezium";
    static final String DEFAULTS = """
        connector.class=io.debezium.connector.mysql.MySqlConnector
        database.hostname=127.0.0.1
        database.user=root
        database.password=
        converter.schemas.enable=false
        tombstones.on.delete=false
        include.schema.changes=false
        provide.transaction.metadata=true

        # Of an offset without a history, this reads the tables' definitions and no rows, and goes on at the offset.
        snapshot.mode=recovery
        snapshot.locking.mode=none
        schema.history.internal=io.debezium.relational.history.MemorySchemaHistory
        schema.history.internal.store.only.captured.databases.ddl=true

        # Fail rather than try again, or leave something out.
        errors.max.retries=0
        connect.keep.alive=false
        event.converting.failure.handling.mode=fail

        # For throughput: the defaults are 2048, 8192 and 500.
        max.batch.size=8192
        max.queue.size=32768
        poll.interval.ms=5
        """;
    static final byte[] KEY = "{\"key\":".getBytes(UTF_8), VALUE = ",\"value\":".getBytes(UTF_8);
    static final byte[] NULL = "null".getBytes(UTF_8), END = "}\n".getBytes(UTF_8);
    static final OutputStream OUT = new BufferedOutputStream(new FileOutputStream(FileDescriptor.out), 1 << 16);
    static final OperatingSystemMXBean SYSTEM = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    static Path offsets;
    static boolean quiet;
    static String until;
    static long rowsWanted, firstNs, firstCpuNs;
    static volatile long rows;

    public static void main(String[] arguments) throws Exception {
        // Debezium logs to System.out.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> exit(1, thread.getName() + " died", error));
        var properties = new Properties();
        properties.load(new StringReader(DEFAULTS));
        var options = new HashMap<>(Map.of("--patience", "60"));
        var given = new Properties();
        for (var rest = List.of(arguments).iterator(); rest.hasNext(); ) {
            var word = rest.next();
            if (word.equals("--quiet")) quiet = true;
            else if (word.matches("--(port|schema|from|rows|until|patience)") && rest.hasNext()) options.put(word, rest.next());
            else if (word.matches("[^-=][^=]*=.*")) given.put(word.split("=", 2)[0], word.split("=", 2)[1]);
            else exit(2, "cannot read the argument " + word, null);
        }
        rowsWanted = Long.parseLong(option(options, "--rows", "[1-9]\\d*"));
        long patienceS = Long.parseLong(option(options, "--patience", "[1-9]\\d*"));
        properties.put("database.port", option(options, "--port", "\\d+"));
        properties.put("database.include.list", option(options, "--schema", ".+"));
        until = options.get("--until");
        if (options.containsKey("--from")) {
            var place = option(options, "--from", "[\\w.-]+:\\d+").split(":");
            var gtids = gtidsBefore(options.get("--port"), place[0], Long.parseLong(place[1]));
            storeOffset(place[0], place[1], gtids);
            // The connector fails at an empty set.
            if (gtids.isEmpty()) properties.put("gtid.ignore.on.recovery", "true");
        } else {
            offsets = Files.createTempFile("debezium", ".offsets");
        }
        properties.put("offset.storage.file.filename", offsets.toString());
        properties.put("name", NAME);
        properties.put("topic.prefix", NAME);
        // A server ends the dump of a replica when another comes with its id.
        properties.put("database.server.id", Long.toString(1_000_000_000 + ProcessHandle.current().pid()));
        properties.putAll(given);

        new Thread(DebeziumEngine.create(JsonByteArray.class)
            .using(properties)
            .using((success, message, error) -> exit(1, "ended after " + rows + " rows: " + message, error))
            .notifying(Engine::take)
            .build()).start();
        for (long seen = 0, idleS = 0; idleS < patienceS; seen = rows) {
            Thread.sleep(1000);
            idleS = rows == seen ? idleS + 1 : 0;
        }
        exit(1, rows + " of " + rowsWanted + " rows came, and none for " + patienceS + " s", null);
    }

    static String option(Map<String, String> options, String name, String form) {
        var value = options.getOrDefault(name, "");
        if (!value.matches(form)) exit(2, name + " is missing, or not of the form " + form, null);
        return value;
    }

    /** Where a server has GTIDs the connector goes by them alone; told to ignore them, it leaves them out of its lines. */
    static String gtidsBefore(String port, String file, long position) throws SQLException {
        var url = "jdbc:mysql://127.0.0.1:" + port + "/?connectTimeout=10000&socketTimeout=60000";
        try (var server = DriverManager.getConnection(url, "root", ""); var statement = server.createStatement()) {
            var gtids = new GtidSet("");
            long at = 4;
            while (at < position) {
                var events = statement.executeQuery("SHOW BINLOG EVENTS IN '" + file + "' FROM " + at + " LIMIT 10000");
                if (!events.isBeforeFirst()) break;
                for (; at < position && events.next(); at = events.getLong("End_log_pos")) {
                    String type = events.getString("Event_type"), info = events.getString("Info");
                    if (type.equals("Previous_gtids")) gtids = new GtidSet(info);
                    else if (type.equals("Gtid") && info.contains("'")) gtids.add(info.split("'")[1]);
                }
            }
            if (at != position) exit(2, "no event of " + file + " begins at " + position, null);
            return gtids.toString();
        }
    }

    /** As Kafka Connect's FileOffsetBackingStore would have left it: the connector has no property for a place. */
    static void storeOffset(String binlog, String position, String gtids) throws IOException {
        var key = "[\"%s\",{\"server\":\"%s\"}]".formatted(NAME, NAME);
        var more = gtids.isEmpty() ? "" : ",\"gtids\":\"" + gtids + "\"";
        var offset = "{\"file\":\"%s\",\"pos\":%s%s}".formatted(binlog, position, more);
        offsets = Files.createTempFile("debezium", ".offsets");
        try (var file = new ObjectOutputStream(Files.newOutputStream(offsets))) {
            file.writeObject(new HashMap<>(Map.of(key.getBytes(UTF_8), offset.getBytes(UTF_8))));
        }
    }

    /** The engine has made the JSON by now, on threads of its own, and calls this in the order of the binlog. */
    static void take(ChangeEvent<byte[], byte[]> change) {
        // Rows go to NAME.schema.table; BEGIN and END to NAME.transaction.
        if (!change.destination().startsWith(NAME) || change.destination().indexOf('.', NAME.length() + 1) < 0) return;
        if (rows == 0) {
            firstNs = System.nanoTime();
            firstCpuNs = SYSTEM.getProcessCpuTime();
        }
        if (!quiet) write(KEY, Objects.requireNonNullElse(change.key(), NULL), VALUE, change.value(), END);
        boolean isLast = until != null && new String(change.value(), UTF_8).contains(until);
        if (++rows < rowsWanted && !isLast) return;
        long tookMs = (System.nanoTime() - firstNs) / 1_000_000;
        long cpuMs = (SYSTEM.getProcessCpuTime() - firstCpuNs) / 1_000_000;
        write(("{\"rows\":" + rows + ",\"took_ms\":" + tookMs + ",\"cpu_ms\":" + cpuMs + "}\n").getBytes(UTF_8));
        exit(0, null, null);
    }

    static void write(byte[]... parts) {
        try {
            for (var part : parts) OUT.write(part);
        } catch (IOException error) {
            exit(1, "cannot write", error);
        }
    }

    /** Halts: an engine that is closed waits for its threads, and this may be one of them. */
    static synchronized void exit(int status, String why, Throwable error) {
        if (error != null) error.printStackTrace();
        if (why != null) System.err.println("Engine.java: " + why);
        if (offsets != null) offsets.toFile().delete();
        try {
            OUT.flush();
        } catch (IOException unwritten) {
            System.err.println("Engine.java: cannot write: " + unwritten);
            status = 1;
        }
        Runtime.getRuntime().halt(status);
    }
}
