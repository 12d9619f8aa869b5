import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;

/**
 * Runs Debezium embedded, and prints each change event as a line of JSON from its callback.
 *
 * <p>The arguments are the settings of the engine and its connector, each as NAME=VALUE. The
 * program runs until it is killed, or until the engine fails.
 */
void main(String[] args) throws IOException {
    var settings = new Properties();
    for (String argument : args) {
        String[] setting = argument.split("=", 2);
        settings.put(setting[0], setting[1]);
    }

    var builder = DebeziumEngine.create(Json.class)
        .using(settings)
        .using((_, message, error) -> {
            System.err.println(message + ": " + error);
            Runtime.getRuntime().halt(1);
        })
        .notifying(event -> IO.println(event.value()));
    try (var engine = builder.build()) {
        engine.run();
    }
}
