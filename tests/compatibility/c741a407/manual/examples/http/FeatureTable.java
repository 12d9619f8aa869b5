import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URLDecoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.Executors;

/** Keeps one file for each feature. Usage: java FeatureTable.java PORT FOLDER */
public final class FeatureTable {
    /** Well below --sink-timeout, after which geoclaim repeats a request. */
    private static final Duration TIME_LIMIT = Duration.ofSeconds(20);

    public static void main(String[] args) throws IOException {
        Path table = Files.createDirectories(Path.of(args[1]));
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])), 0);
        server.createContext("/features", exchange -> {
            try (exchange) {
                exchange.sendResponseHeaders(handle(exchange, table), -1);
            }
        });
        server.setExecutor(Executors.newCachedThreadPool());
        server.start();
    }

    private static int handle(HttpExchange exchange, Path table) {
        long start = System.nanoTime();
        String subject = exchange.getRequestHeaders().getFirst("ce-subject");
        String type = exchange.getRequestHeaders().getFirst("ce-type");
        if (subject == null || type == null) {
            return 415; // not a CloudEvent
        }

        // An id can be any text, so it is no safe name for a file.
        String id = URLDecoder.decode(subject, UTF_8);
        Path row = table.resolve(UUID.nameUUIDFromBytes(id.getBytes(UTF_8)) + ".geojson");
        try {
            byte[] feature = exchange.getRequestBody().readAllBytes();
            synchronized (FeatureTable.class) {
                if (System.nanoTime() - start > TIME_LIMIT.toNanos()) {
                    return 503; // a newer change may have been stored meanwhile
                }
                if (type.equals("geoclaim.feature.upsert")) {
                    Path draft = Files.write(table.resolve(".draft"), feature);
                    Files.move(draft, row, StandardCopyOption.ATOMIC_MOVE);
                } else {
                    Files.deleteIfExists(row);
                }
            }
            return 204;
        } catch (IOException error) {
            System.err.println("cannot store " + subject + ": " + error);
            return 503;
        }
    }
}
