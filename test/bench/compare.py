#!/usr/bin/env python3
"""Measures cairn beside other stores, in turn, and prints the medians. Variables:

  MINIO, WEED  the binaries of MinIO and SeaweedFS
  LAST         a commit or binary of cairn to compare with (default without MINIO: the last release)
  CAIRN        the binary to measure (default: built from this tree like a release)
  WARP         the binary of warp 1.3.1; without it, its rows are omitted
  ROWS         a regular expression that selects rows by name. Six nodes need root
  DUR, RUNS    seconds for each row (15), and how often each server is measured (3)
  KEYS         objects for the listing (1000000)
  DIR          where the drives are (default: here). It needs 30 GB
  RESULTS      a file to which each measurement is appended, for report.py
  PROFILE      a directory for a profile of each row, for profile.py. Profiles and counts of syncs need perf
"""
import collections, datetime, json, os, re, shutil, signal, subprocess, sys, tempfile, time

sys.dont_write_bytecode = True
import report
from servers import ACCESS, SECRET, Store, run

KIB, MIB = 1 << 10, 1 << 20
SECONDS, RUNS, KEYS = int(os.getenv("DUR", "15").rstrip("s")), int(os.getenv("RUNS", "3")), int(os.getenv("KEYS", "1000000"))

Row = collections.namedtuple("Row", "name op size clients flags", defaults=[()])
# The rows of a scenario share a store. Reads come first, so that they do not depend on how much a server has written.
Scenario = collections.namedtuple("Scenario", "rows drives nodes tls", defaults=[6, 1, False])
SCENARIOS = [
    Scenario([Row("GET 4 KiB", "get", 4 * KIB, 16), Row("PUT 4 KiB", "put", 4 * KIB, 16)]),
    Scenario([Row("GET 16 MiB", "get", 16 * MIB, 16), Row("PUT 16 MiB", "put", 16 * MIB, 16)]),
    Scenario([Row("PUT 32 MiB, one stream", "put", 32 * MIB, 1)]),
    Scenario([Row("Parts of 8 MiB", "part", 8 * MIB, 10)]),
    Scenario([Row("Parts of 8 MiB, Content-MD5", "part", 8 * MIB, 10, ["-md5"])]),
    Scenario([Row("Parts of 8 MiB, TLS", "part", 8 * MIB, 10)], tls=True),
    Scenario([Row("warp mixed", "mixed", 10 * MIB, 16)]),
    Scenario([Row("One drive: GET 32 MiB, one stream", "get", 32 * MIB, 1), Row("One drive: warp mixed", "mixed", 10 * MIB, 16)], drives=1),
    Scenario([Row(f"One drive: listing {KEYS:,} keys", "list", 16, 1)], drives=1),
    Scenario([Row("Six nodes: GET 16 MiB", "get", 16 * MIB, 24), Row("Six nodes: PUT 4 KiB", "put", 4 * KIB, 24),
              Row("Six nodes: PUT 16 MiB", "put", 16 * MIB, 24)], nodes=6),
]


def load(tools, store, row, *flags):
    return [tools + "/load", "-hosts", store.hosts, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", f"{row.op}-{row.size}",
            "-size", row.size, "-clients", row.clients, f"-tls={store.tls}", *row.flags, *flags]


def prepare(tools, store, row):
    """Stores what the row reads, warms the server up, and returns the command to measure."""
    if row.op == "mixed":  # warp first uploads its objects
        return [os.environ["WARP"], "mixed", "--host", store.hosts, "--access-key", ACCESS, "--secret-key", SECRET, "--json", "--noclear",
                "--objects", 200, "--obj.size", row.size, "--concurrent", row.clients, "--duration", f"{SECONDS}s",
                "--benchdata", store.dir + "/warp"]
    flags = ["-op", row.op]
    if row.op in ("get", "list"):
        objects = KEYS if row.op == "list" else min(500, 512 * MIB // row.size)
        flags += ["-objects", objects, "-prefixes", max(1, objects // 1000)]
        for first in range(0, objects, 100_000):  # a signature is valid for 15 minutes
            run(*load(tools, store, row, *flags, "-op", "put", "-skip", first, "-objects", min(100_000, objects - first),
                      "-clients", 64 if row.op == "list" else 16, "-duration", "15m"))
    if row.op != "list":
        run(*load(tools, store, row, *flags, "-duration", "1s"))
    return load(tools, store, row, *flags, "-duration", f"{SECONDS}s", "-skip", 10**7 if row.op == "put" else 0)


def warp_rate(output):
    total = json.JSONDecoder().raw_decode(output, output.index('{\n  "v"'))[0]["total"]
    if total["total_errors"]:
        raise RuntimeError(f"warp got {total['total_errors']} errors: {total['first_errors']}")
    start, end = (datetime.datetime.fromisoformat(total[key]) for key in ("start_time", "end_time"))
    return total["total_requests"] / (end - start).total_seconds()


def measure(store, row, server, command):
    pids, counts = ",".join(str(process.pid) for process in store.processes), store.dir + "/syncs"
    counter = ["perf", "stat", "-x,", "-o", counts, "-e", "syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync", "-p", pids, "--"]
    counted = row.op in ("put", "part") and shutil.which("perf") and subprocess.run(counter + ["true"], capture_output=True).returncode == 0
    if profiles := os.getenv("PROFILE"):
        command = ["perf", "record", "-q", "-g", "-F", 999, "-p", pids, "-o", f"{profiles}/{server} {row.name}.perf", "--", *command]
    before = store.cpu_seconds()
    output = run(*(counter if counted else []), *command)
    result = dict(peak_mib=store.peak_mebibytes())
    if row.op == "mixed":  # the CPU time would include warp's preparation
        return dict(result, rate=warp_rate(output))
    done = json.loads(output)
    result.update(rate=done["ops"], cpu_us=(store.cpu_seconds() - before) / done["objects"] * 1e6)
    if counted:
        result["syncs"] = sum(map(int, re.findall(r"^(\d+),,syscalls:", open(counts).read(), re.M))) / done["objects"]
    return result


def disk_limit(parent, row):
    """Returns how many requests a second the disk can store as 3+3, if dd only writes their bytes."""
    with tempfile.NamedTemporaryFile(dir=parent) as file:
        began = time.monotonic()
        run("env", "GLIBC_TUNABLES=glibc.malloc.hugetlb=1",  # some virtual disks are much slower with small pages
            "dd", "if=/dev/zero", "of=" + file.name, "bs=64M", "count=32", "oflag=direct", "conv=fdatasync")
        return dict(rate=2048 * MIB / (time.monotonic() - began) / (2 * row.size))


def binaries(tools):
    """Builds what is missing, and returns the binary of each server."""
    def build(*command):
        subprocess.run(command, check=True, env={**os.environ, "CGO_ENABLED": "0"}, cwd=os.path.dirname(os.path.abspath(__file__)) + "/../..")
    build("go", "build", "-o", tools, "./test/bench/load", "./test/bench/control", *([] if os.getenv("CAIRN") else ["./cmd/cairn"]))
    last = os.getenv("LAST", "" if os.getenv("MINIO") else "c1615c98")
    if last and not os.path.isfile(last):
        build("test/bench/last.sh", last, "go", "build", "-o", tools + "/last", "./cmd/cairn")
        last = tools + "/last"
    found = dict(cairn=os.getenv("CAIRN") or tools + "/cairn", previous=last, MinIO=os.getenv("MINIO"), SeaweedFS=os.getenv("WEED"),
                 limit=tools + "/control")
    return {server: os.path.abspath(binary) for server, binary in found.items() if binary}


def samples(tools, scenario, rows, server, binary):
    """Measures the rows once on a new store. The limit of a large upload is the disk, and that of a GET the minimal server."""
    parent = os.path.abspath(os.getenv("DIR", "."))
    if server == "limit":
        yield from ((row, disk_limit(parent, row)) for row in rows if row.op in ("put", "part") and row.size > MIB)
        rows = [row for row in rows if row.op == "get" and scenario.nodes == 1]
    if not rows or server == "SeaweedFS" and scenario.drives > 1:
        return
    with Store(binary, scenario.drives, scenario.nodes, scenario.tls) as store:
        store.start(server, parent)
        for row in rows:
            yield row, measure(store, row, server, prepare(tools, store, row) + (["-duration", "2s"] if server == "limit" else []))


def main(tools):
    servers, results = list(binaries(tools).items()), []
    for scenario in SCENARIOS:
        rows = [row for row in scenario.rows if re.search(os.getenv("ROWS", ""), row.name) and (row.op != "mixed" or os.getenv("WARP"))]
        if rows and scenario.nodes > 1 and os.geteuid() != 0:
            print("The rows with six nodes are omitted, because they need root.", file=sys.stderr)
            continue
        for number in range(RUNS):
            for server, binary in servers[::-1] if number % 2 else servers:  # no server always inherits the disk from the same one
                for row, figures in samples(tools, scenario, rows, server, binary):
                    results.append(dict(row=row.name, server=server, **{name: round(value, 2) for name, value in figures.items()}))
                    print(json.dumps(results[-1]), file=sys.stderr)
                    with open(os.getenv("RESULTS", os.devnull), "a") as file:
                        print(json.dumps(results[-1]), file=file)
    if not results:
        sys.exit("ROWS matches no row. docs/benchmarks.md has their names.")
    print(report.table(results))


if __name__ == "__main__":
    if len(sys.argv) > 1:
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the stores are removed
    with tempfile.TemporaryDirectory() as directory:
        main(directory)
