"""Copies Ceph's suite, and makes the copy expect AWS's responses where the two differ.

    aws.py SUITE COPY

aws.tsv lists the differences. Each row has four columns, with tabs between them:

- the functions, with spaces between them
- the text in the suite
- the text that replaces it
- the source of AWS's response: "documented" is AWS's documentation, "recorded" a test in tests/aws/services/s3 of github.com/localstack/localstack, whose snapshots
  contain AWS's responses, and "reported" an issue on GitHub that quotes the response.

" ... " separates several texts. Each one is replaced where it occurs first after the previous one. A row that does not match the suite is an error.
"""

import ast
import pathlib
import shutil
import sys

TABLE = pathlib.Path(__file__).with_name("aws.tsv")


def rows():
    for number, line in enumerate(TABLE.read_text(encoding="utf-8").splitlines(), 1):
        if line.startswith("#"):
            continue
        columns = line.split("\t")
        if len(columns) != 4 or not all(columns):
            sys.exit(f"{TABLE}:{number}: the row needs functions, the suite's text, AWS's text and a source, with tabs between them")
        functions, suite, aws = columns[0].split(), columns[1].split(" ... "), columns[2].split(" ... ")
        if len(suite) != len(aws):
            sys.exit(f"{TABLE}:{number}: the suite has {len(suite)} texts in this row, and AWS has {len(aws)}")
        yield number, functions, list(zip(suite, aws))


def replaced(text, pairs):
    """Returns the text of a function with AWS's expectations, or None if one of the suite's is missing."""
    end = 0
    for old, new in pairs:
        start = text.find(old, end)
        if start < 0:
            return None
        text, end = text[:start] + new + text[start + len(old):], start + len(new)
    return text


def main(suite, copy):
    suite, copy = pathlib.Path(suite), pathlib.Path(copy)
    shutil.copytree(suite / "s3tests", copy / "s3tests", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(suite / "pytest.ini", copy)
    files, places = {}, {}
    for path in sorted((copy / "s3tests" / "functional").glob("test_*.py")):
        source = path.read_text(encoding="utf-8")
        files[path] = source.split("\n")
        for node in ast.parse(source).body:
            if isinstance(node, ast.FunctionDef):
                places.setdefault(node.name, (path, node.lineno - 1, node.end_lineno))
    changed, stale = set(), []
    for number, functions, pairs in rows():
        for name in functions:
            path, first, last = places.get(name, (None, 0, 0))
            text = replaced("\n".join(files[path][first:last]), pairs) if path else None
            if text is None:
                stale.append(f"{TABLE}:{number}: the suite's {name} does not contain this text")
                continue
            files[path][first:last] = text.split("\n")  # as many lines as before
            changed.add(path)
    if stale:
        sys.exit("\n".join(stale) + "\nCompare these rows with the suite's functions and correct them, or run the suite unchanged with AWS=0")
    for path in changed:
        path.write_text("\n".join([*files[path], "from suite import expect", ""]), encoding="utf-8")


main(*sys.argv[1:])
