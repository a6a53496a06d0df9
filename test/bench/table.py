#!/usr/bin/env python3
"""Turns the rows that bench.sh and cluster.sh kept into the tables of docs/benchmarks.md.

usage: table.py FOLDER "tmpfs disk" [LABELS]
LABELS (default "default unencrypted minio") are the columns. If "minio" or "last" is among them, the CPU time of the others
is also shown as a fraction of its CPU time. Of several runs, each row shows the one with the median CPU time.
"""
import glob, json, os, sys

TITLES = {"default": "cairn", "unencrypted": "cairn unencrypted", "plaintext": "cairn without TLS", "last": "previous cairn", "minio": "MinIO unencrypted"}
LEGEND = {
    "default": "the default configuration, which encrypts objects and the traffic between nodes",
    "unencrypted": "`--default-encryption none`",
    "plaintext": "`--default-encryption none --cluster-plaintext`",
    "last": "the version in `LAST`, in its default configuration",
    "minio": "its default configuration, which does not encrypt objects",
}

folder, places = sys.argv[1], sys.argv[2].split()
labels = (sys.argv[3] if len(sys.argv) > 3 else "default unencrypted minio").split()
versus = next((l for l in ("minio", "last") if l in labels), None)


def columns(title, cell):
    """One column for each server. cell gets the server's row."""
    return [(f"{TITLES[l]}: {title}", lambda r, l=l: cell(r[l]) if l in r else None) for l in labels]


def figures(title, key, digits):
    return columns(title, lambda x: None if x.get(key) is None else f"{x[key]:,.{digits}f}")


def ratio(label):
    def cell(r):
        return f"{r[label]['cpu_us'] / r[versus]['cpu_us']:.2f}" if label in r and versus in r else None

    return f"CPU: {TITLES[label]} / {TITLES[versus].removesuffix(' unencrypted')}", cell


def median(runs):
    return sorted(runs, key=lambda r: r["cpu_us"])[len(runs) // 2]


def table(title, rows, keys, cols):
    """Prints a table without its empty columns."""
    cols = [(t, cell) for t, cell in cols if any(cell(r) for r in rows.values())]
    if not cols:
        return
    lines = [keys + [t for t, _ in cols], ["---"] * (len(keys) + len(cols))]
    lines += [list(key[-len(keys):]) + [cell(r) or "-" for _, cell in cols] for key, r in rows.items()]
    print(f"\n{title}:\n")
    for cells in lines:
        print("| " + " | ".join(cells) + " |")


# The kinds of work that profile.py reports, and their titles. The first five are necessary.
SHARES = {"system calls: files": "files", "system calls: network": "network", "metadata": "metadata", "signatures, checksums, coding, drives": "data",
          "encryption": "encryption", "gRPC": "gRPC", "HTTP and S3": "HTTP and S3", "memory": "memory",
          "goroutines: sleeping, waking, looking for work": "goroutines"}


def shares(label):
    """The columns of a server's profile."""
    def column(title, cell):
        return title, lambda r: cell(r[label]) if r.get(label, {}).get("shares") else None

    necessary = column("necessary us/op", lambda x: f"{x['cpu_us'] * sum(x['shares'].get(k, 0) for k in list(SHARES)[:5]) / 100:,.0f}")
    return [necessary] + [column(title, lambda x, k=k: k in x["shares"] and f"{x['shares'][k]:.0f} %") for k, title in SHARES.items()]


print()
for label in labels:
    print(f"- **{TITLES[label]}:** {LEGEND[label]}.")
for place in places:
    rows = {}
    for label in labels:
        for path in sorted(glob.glob(os.path.join(folder, f"{label}-{place}-*.json")), key=os.path.getmtime):
            for r in json.load(open(path)):
                rows.setdefault((str(r["nodes"]), r["size"], r["op"]), {}).setdefault(label, []).append(r)
    rows = {key: {label: median(runs) for label, runs in row.items()} for key, row in rows.items()}
    keys = ["nodes", "size", "operation"] if place == "cluster" else ["size", "operation"]
    ratios = [ratio(l) for l in labels if l != versus] if versus else []
    table("Clusters" if place == "cluster" else f"On {place}", rows, keys, figures("op/s", "ops", 0) + figures("CPU us/op", "cpu_us", 0) + ratios)
    table("Latencies", rows, keys, columns("p50 / p99", lambda x: f"{x['p50']} / {x['p99']}"))
    table("CPU time of the busiest node, divided by the average", {k: r for k, r in rows.items() if k[0] != "1"}, keys, figures("busiest", "busiest", 2))
    for label in (l for l in labels if l != "minio"):
        table(f"Where the time goes: {TITLES[label]}", rows, keys, shares(label))
    table("For each operation", rows, keys,
          figures("allocations", "allocs", 0) + figures("syncs", "syncs", 2) + figures("bytes written for one stored", "written", 2))
