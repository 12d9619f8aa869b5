"""Compares what QGIS shows of sources and their copies, and draws it: side_by_side.py PLACES.json PICTURE.png

`tests/long/qgis` runs this with the Python that has QGIS. `town.py` prints the places.
"""

import json
import re
import sys
from html import escape
from pathlib import Path
from urllib.parse import urlsplit

from qgis.core import (
    Qgis,
    QgsApplication,
    QgsDataSourceUri,
    QgsMapRendererSequentialJob,
    QgsMapSettings,
    QgsProviderRegistry,
    QgsRectangle,
    QgsVectorLayer,
)
from qgis.gui import QgsGui
from qgis.PyQt.QtCore import QSize, QUrl
from qgis.PyQt.QtGui import QColor, QFont, QImage, QPainter, QTextDocument

TABLES = ["buildings", "hydrants", "inspections", "parcels", "uses"]
WIDTH, HEIGHT = 560, 740


class Place:
    """A GeoPackage or a database, as a user adds its layers."""

    def __init__(self, role, address):
        self.is_file = "://" not in address
        self.title = f"{role}: {'GeoPackage' if self.is_file else 'PostGIS'}"
        if self.is_file:
            found = QgsProviderRegistry.instance().querySublayers(address)
            self.listed = sorted(it.name() for it in found)
            self.layers = {it.name(): QgsVectorLayer(it.uri(), it.name(), "ogr") for it in found}
        else:
            self.open_database(urlsplit(address), "town" if role == "Source" else "public")
        assert all(self.layers[it].isValid() for it in TABLES), self.title

    def open_database(self, url, schema):
        uri = QgsDataSourceUri()
        uri.setConnection(url.hostname, str(url.port or 5432), url.path[1:], url.username, url.password or "")
        connection = QgsProviderRegistry.instance().providerMetadata("postgres").createConnection(uri.uri(), {})
        tables = connection.tables(schema)
        # By default, the browser lists only tables with geometry.
        self.listed = sorted(it.tableName() for it in tables if it.geometryColumn() and it.geometryColumnCount())
        self.layers = {}
        for it in tables:
            if it.tableName() in TABLES:
                uri.setDataSource(schema, it.tableName(), it.geometryColumn(), "", it.primaryKeyColumns()[0])
                # QGIS finds a style also by the type, which its browser puts into the address.
                uri.setWkbType(it.geometryColumnTypes()[0].wkbType)
                self.layers[it.tableName()] = QgsVectorLayer(uri.uri(), it.tableName(), "postgres")

    def legend(self):
        return [(it.label(), it.symbol().color().name()) for it in self.layers["parcels"].renderer().legendSymbolItems()]

    def table(self, name):
        """Returns the headers and the rows of the attribute table. Keys and dates, which each provider formats, are left out."""
        layer = self.layers[name]
        columns = [n for n, it in enumerate(layer.fields()) if it.name() not in ("fid", "id", "day")]

        def displayed(feature, column):
            setup = QgsGui.editorWidgetRegistry().findBest(layer, layer.fields()[column].name())
            formatter = QgsApplication.fieldFormatterRegistry().fieldFormatter(setup.type())
            text = formatter.representValue(layer, column, setup.config(), None, feature[column])
            return f"{float(text):g}" if re.fullmatch(r"\d+\.\d+", text) else text

        rows = sorted([displayed(feature, it) for it in columns] for feature in layer.getFeatures())
        return [[layer.attributeDisplayName(it) for it in columns], *rows]

    def abstract(self, name):
        layer = self.layers[name]
        return layer.dataComment() or layer.metadata().abstract()

    def terms(self, name):
        """Returns the licences and the attributions. Of PostGIS, QGIS shows them in the comment of the table."""
        if self.is_file:
            return self.layers[name].metadata().licenses(), self.layers[name].metadata().rights()
        return tuple(re.findall(rf"^{it}: (.*)$", self.abstract(name), re.MULTILINE) for it in ["Licence", "Attribution"])

    def map(self):
        """Draws only the parcels, because the layers without a style get random colours."""
        settings = QgsMapSettings()
        settings.setLayers([self.layers["parcels"]])
        settings.setDestinationCrs(self.layers["parcels"].crs())
        settings.setExtent(QgsRectangle(499_990, 5_539_990, 500_470, 5_540_350))
        settings.setOutputSize(QSize(320, 240))
        job = QgsMapRendererSequentialJob(settings)
        job.start()
        job.waitForFinished()
        return job.renderedImage()

    def facts(self):
        """A copy can show more aliases than its source, because an older GDAL does not read those of a GeoPackage."""
        facts = {"legend": self.legend(), "system": self.layers["parcels"].crs().authid()}
        for name in TABLES:
            facts |= {f"rows of {name}": self.table(name)[1:], f"terms of {name}": self.terms(name)}
            facts |= {f"alias of {name}.{it.name()}": it.alias() for it in self.layers[name].fields() if it.alias()}
        return facts

    def draw(self, painter):
        def html(rows):
            lines = [
                "".join(f"<{tag}>{escape(it)}</{tag}>" for it in row)
                for tag, row in zip(["th", "td", "td", "td"], rows, strict=False)
            ]
            return f"<table border=1 cellspacing=0 cellpadding=3>{''.join(f'<tr>{it}</tr>' for it in lines)}</table>"

        legend = "<br>".join(f"<font color='{colour}'>██</font> {escape(label)}" for label, colour in self.legend())
        licences, rights = (escape(", ".join(it)) for it in self.terms("parcels"))
        document = QTextDocument()
        document.setDefaultFont(QFont("DejaVu Sans", 9))
        document.addResource(QTextDocument.ImageResource, QUrl("map"), self.map())
        document.setHtml(f"""<h2>{self.title}</h2><table><tr><td><img src="map"></td><td>{legend}</td></tr></table>
            <h4>parcels</h4>{html(self.table("parcels"))}<h4>hydrants</h4>{html(self.table("hydrants"))}
            <p><b>Licence:</b> {licences}<br><b>Attribution:</b> {rights}<br><b>Layers:</b> {", ".join(self.listed)}</p>
            <p><b>Comment:</b> {escape(self.abstract("parcels")).replace(chr(10), "<br>")}</p>""")
        document.setTextWidth(WIDTH - 20)
        document.drawContents(painter)


def faults_of(source, copy):
    expected, found = source.facts(), copy.facts()
    faults = [f"{name}: {found.get(name)} instead of {it}" for name, it in expected.items() if found.get(name) != it]
    listed = TABLES if copy.is_file else ["buildings", "hydrants", "parcels"]
    if [it for it in copy.listed if it != "layer_styles"] != listed:
        faults.append(f"the layers are {copy.listed}")
    if copy.map() != source.map():
        faults.append("the maps differ")
    if source.is_file and copy.is_file:
        # The source has metadata of QGIS, which arrive unchanged.
        if copy.abstract("parcels") != source.abstract("parcels"):
            faults.append(f"the comment differs: {copy.abstract('parcels')}")
    elif not re.search(r"Release 2 of town, [\d-]+\.$", copy.abstract("parcels")):
        faults.append(f"the comment has no release: {copy.abstract('parcels')}")
    return [f"{source.title}, {copy.title}: {it}" for it in faults]


def compare(places, picture):
    image = QImage(3 * WIDTH, len(places) * HEIGHT, QImage.Format_RGB32)
    image.fill(QColor("white"))
    painter, faults = QPainter(image), []
    for row, it in enumerate(places):
        source, copies = Place("Source", it["source"]), [Place("Copy", copy) for copy in it["copies"]]
        # Two places without any description would be equal too.
        assert len({colour for _, colour in source.legend()}) == 4 and source.terms("parcels")[0] == ["CC BY 4.0"]
        assert "Land use" in source.table("parcels")[0] and "Residential" in [it[1] for it in source.table("parcels")]
        faults += [fault for copy in copies for fault in faults_of(source, copy)]
        for column, place in enumerate([source, *copies]):
            painter.resetTransform()
            painter.translate(column * WIDTH + 10, row * HEIGHT + 10)
            place.draw(painter)
    painter.end()
    assert image.save(picture)
    return faults


def main(places, picture):
    application = QgsApplication([], True)
    application.initQgis()
    QgsGui.editorWidgetRegistry().initEditors()
    faults = compare(json.loads(Path(places).read_text()), picture)
    print(*faults, f"QGIS {Qgis.QGIS_VERSION}: {len(faults)} differences; see {picture}", sep="\n")
    application.exitQgis()
    return bool(faults)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
