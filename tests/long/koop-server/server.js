// Serves each file NAME.geojson of a folder with Koop, as /town/rest/services/NAME/FeatureServer/0. Prints its port.
const fs = require("fs");
const path = require("path");
const Koop = require("@koopjs/koop-core");

class Model {
  getData(request, done) {
    const file = path.join(process.argv[2], `${path.basename(request.params.id)}.geojson`);
    done(null, JSON.parse(fs.readFileSync(file, "utf8")));
  }
}

const koop = new Koop({ logLevel: "error" });
koop.register({ type: "provider", name: "town", version: "1.0.0", Model });
const server = koop.server.listen(0, "127.0.0.1", () => console.log(server.address().port));
