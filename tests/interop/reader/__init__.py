"""Reads the records of geoclaim as docs/reference/envelope.md describes, with none of its code."""
