"""Random filters, each as a text of CQL2 and as a function that gives True, False, or None for null."""

import operator
from dataclasses import dataclass, field

from source import FIRST, VALUES

COMPARISONS = {"=": operator.eq, "<>": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
NUMBERS = ("whole", "huge", "decimal")


@dataclass(frozen=True)
class Condition:
    """`needs` has pairs of a column and the kinds that it may have."""

    text: str
    needs: tuple
    test: object = field(compare=False)

    def misfits(self, columns):
        return [name for name, kinds in self.needs if columns.get(name) not in kinds]


def literal(value):
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value).upper()


def about_column(random, name, kind):
    if random.random() < 0.2:
        return Condition(f"{name} IS NOT NULL", ((name, tuple(VALUES)),), lambda row: row.get(name) is not None)
    # A column of JSON can have any value, so each comparison fits it.
    needs = ((name, (*(NUMBERS if kind in NUMBERS else [kind]), "nested")),)
    values = [2**53, 2**53 + 1, 1] if kind == "nested" else [*VALUES[kind], FIRST[kind]]
    one, other = random.sample(values, 2)
    sign = random.choice(["=", "<>"] if kind == "boolean" else list(COMPARISONS))
    forms = [(f"{sign} {literal(one)}", lambda it: COMPARISONS[sign](it, one))]
    if kind != "boolean":
        forms.append((f"IN ({literal(one)}, {literal(other)})", lambda it: it in (one, other)))
    if kind in NUMBERS:
        low, high = sorted([one, other])
        forms.append((f"BETWEEN {literal(low)} AND {literal(high)}", lambda it: low <= it <= high))
    if kind == "text":
        forms.append(("LIKE '%i%'", lambda it: "i" in it))
    text, holds = random.choice(forms)

    def test(row):
        value = row.get(name)
        if kind == "nested":
            value = value.get("b") if isinstance(value, dict) else None
        return None if value is None or isinstance(value, dict | list) else holds(value)

    return Condition(f"{name}{'.b' * (kind == 'nested')} {text}", needs, test)


def random_condition(random, columns, depth=2):
    word = random.choice([None, None, "NOT", "AND", "OR"]) if depth else None
    if word is None:
        return about_column(random, *random.choice(list(columns.items())))
    left = random_condition(random, columns, depth - 1)
    if word == "NOT":
        return Condition(f"NOT ({left.text})", left.needs, lambda row: {True: False, False: True}.get(left.test(row)))
    right, decisive = random_condition(random, columns, depth - 1), word == "OR"

    def test(row):
        results = [left.test(row), right.test(row)]
        return decisive if decisive in results else None if None in results else not decisive

    return Condition(f"({left.text}) {word} ({right.text})", left.needs + right.needs, test)
