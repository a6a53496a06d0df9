"""Compares the results of minio-go's functional tests with the list of known differences.

    judge.py DIFFERENCES RESULTS...

A row of DIFFERENCES has four columns, with tabs between them: the test, its status (FAIL, or NA if the test skips
itself), a regular expression for its message and error, and the reason. A result that matches no row is an error. So is
a row that matches no result, and a run that has ended early.
"""

import json
import re
import sys

LAST = "testSSES3EncryptedToSSES3CopyObjectPart"


def judge(rows, path):
    """Prints the summary of one run, and returns its problems."""
    with open(path, encoding="utf-8") as f:
        results = [json.loads(line) for line in f if line.startswith("{")]
    problems, unused, tests, failed = set(), set(rows), set(), {}
    for r in results:
        test = r["name"].removeprefix("minio-go: ")
        tests.add(test)
        if r["status"] == "PASS":
            continue
        failed[test] = r["status"]
        text = " ".join(str(r[k]) for k in ("alert", "message", "error") if k in r)
        known = {row for row in rows if row[:2] == (test, r["status"]) and re.search(row[2], text, re.DOTALL)}
        unused -= known
        if not known:
            problems.add(f"{test} is {r['status']}, but not in the list: {text[:300]}")
    problems.update(f"{row[0]} no longer has this difference, remove its row: {row[2]}" for row in unused)
    if LAST not in tests:
        problems.add(f"the run ended before {LAST}")
    skipped = list(failed.values()).count("NA")
    print(f"{path}: {len(tests) - len(failed)} tests pass, {len(failed) - skipped} fail, {skipped} skip themselves")
    return sorted(problems)


def main(differences, *paths):
    with open(differences, encoding="utf-8") as f:
        rows = [tuple(line.rstrip("\r\n").split("\t")) for line in f if line.strip() and not line.startswith("#")]
    problems = [f"this row needs four columns: {row[0]}" for row in rows if len(row) != 4 or not all(row)]
    problems = problems or [f"{path}: {problem}" for path in paths for problem in judge(rows, path)]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
