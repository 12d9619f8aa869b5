"""Imports the packages that only some calls need."""

import importlib
from typing import Any


def require(name: str, extra: str = "geopandas") -> Any:
    """Imports an optional package, which belongs to an extra of this one."""
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        message = f"cannot convert the features: {name} is missing; install it, or geoclaim[{extra}]"
        raise ModuleNotFoundError(message, name=name) from error
