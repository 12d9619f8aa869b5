"""Finds the commands that a message advises."""

import re
import shlex

VERBS = "push|pull|rollback|sweep|verify|status|diff|export"
CHOICE = re.compile(r"choice of columns:\n  (--.*)")


def whole_commands(message):
    """Returns the arguments of each command that a message prints in full."""
    found = re.findall(rf"geoclaim ((?:{VERBS}) (?:'[^'\n]*'|(?!, |; |\. | \()[^`)\n])+)", message)
    return [shlex.split(it.rstrip(".")) for it in dict.fromkeys(found)]


def described_commands(message):
    """Returns the verb and the options of advice such as "repeat the push with --resend"."""
    found = re.findall(rf"\b({VERBS})(?: this dataset| again)? with((?: --[a-z-]+(?: \d+| forever)?)+)", message)
    found += [("rollback", it) for it in re.findall(r"or roll back to release (\d+)", message)]
    return [[verb, *rest.split()] for verb, rest in dict.fromkeys(found)]


def column_choices(message):
    """Returns the options of each line that advises a choice of columns."""
    return [shlex.split(it) for it in CHOICE.findall(message)]


def options(message):
    """Returns the options that the hints of an error offer: in brackets after one, or in a line each."""
    found = re.findall(r"\((--[^()]*)\)$|^  (--\S+(?: \S+)?)(?:  |$)", CHOICE.sub("", message), re.MULTILINE)
    return [shlex.split(it) for group in found for it in "".join(group).split(" or ")]


def values(args, option):
    """Returns the members of the lists that a command gives to an option."""
    words = [part for it in map(str, args) for part in (it.split("=", 1) if it.startswith("--") else [it])]
    return [it for at, word in enumerate(words[:-1]) if word == option for it in words[at + 1].split(",")]
