"""Collects the samples of one run, and prints them as a table."""

import sys
from statistics import median

BASELINE = "baseline"


def expect(subject: str, found: object, expected: object) -> None:
    """Ends the run without a table if a program has not done the work that is measured."""
    if found != expected:
        sys.exit(f"cannot use this run: {subject} is {found} instead of {expected}")


def shown(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


class Figures:
    def __init__(self) -> None:
        self.samples: dict[str, dict[str, list[float]]] = {}

    def add(self, figure: str, variant: str, value: float) -> None:
        print(f"{variant}: {figure}: {shown(value)}", file=sys.stderr)
        self.samples.setdefault(figure, {}).setdefault(variant, []).append(value)

    def print(self) -> None:
        print("| Figure | Variant | Median | Range | Samples | Ratio to the baseline |")
        print("| --- | --- | --- | --- | --- | --- |")
        for figure, variants in self.samples.items():
            baseline = median(variants.get(BASELINE, [0]))
            for variant, values in variants.items():
                spread = f"{shown(min(values))} to {shown(max(values))}" if len(values) > 1 else ""
                ratio = f"{median(values) / baseline:.2f}" if baseline > 0 and variant != BASELINE else ""
                print(f"| {figure} | {variant} | {shown(median(values))} | {spread} | {len(values)} | {ratio} |")
