"""Runs inside QGIS, as `qgis --code`: adds the layers of `north.gpkg`, saves the window as `qgis.png`, and ends QGIS."""

import os

from qgis.core import QgsProject, QgsSettings, QgsVectorLayer
from qgis.PyQt.QtCore import Qt, QTimer
from qgis.PyQt.QtGui import QColor
from qgis.PyQt.QtWidgets import QDockWidget, QToolBar
from qgis.utils import iface


def arrange():
    window = iface.mainWindow()
    window.resize(1000, 660)
    window.statusBar().hide()
    for it in window.findChildren(QToolBar) + window.findChildren(QDockWidget):
        it.setVisible(it.objectName() == "Layers")
    layers = {it: QgsVectorLayer(f"north.gpkg|layername={it}", it) for it in ["uses", "inspections", "parcels", "buildings"]}
    for it in layers.values():
        QgsProject.instance().addMapLayer(it)
    # The source has no style for the buildings, so QGIS would choose a random colour.
    layers["buildings"].renderer().symbol().setColor(QColor("white"))
    iface.layerTreeView().refreshLayerSymbology(layers["buildings"].id())
    QgsSettings().setValue("qgis/dockAttributeTable", True)
    iface.showAttributeTable(layers["parcels"])
    docks = [it for it in window.findChildren(QDockWidget) if window.dockWidgetArea(it) == Qt.BottomDockWidgetArea]
    window.resizeDocks(docks, [210] * len(docks), Qt.Vertical)
    QTimer.singleShot(1000, draw)


def draw():
    iface.messageBar().clearWidgets()
    iface.mapCanvas().zoomToFullExtent()
    iface.mapCanvas().waitWhileRendering()
    QTimer.singleShot(1000, save)


def save():
    # A regular exit would ask whether to save the project.
    os._exit(0 if iface.mainWindow().grab().save("qgis.png") else 1)


iface.initializationCompleted.connect(arrange)
