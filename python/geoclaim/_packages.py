"""Imports the packages that only some calls need."""

from __future__ import annotations

import importlib
from typing import Any


def require(name: str) -> Any:
    """Imports an optional package."""
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        message = f"cannot convert the features: {name} is missing; install it, or geoclaim[geopandas]"
        raise ModuleNotFoundError(message, name=name) from error
