#!/usr/bin/env python3
"""Measures how fast a lifecycle rule moves objects of 256 KiB while clients upload at half of the store's capacity.

  test/bench/tiering.py CAIRN LOAD [CLASS]

CAIRN and LOAD are the binaries of cmd/cairn and test/bench/load. CLASS is STANDARD_IA by default. It needs curl.
DUR sets the seconds of each phase (10), and DIR where the six drives are (default: here).
"""
import json, os, signal, sys, time

sys.dont_write_bytecode = True
from servers import ACCESS, SECRET, Store, run

SECONDS = int(os.getenv("DUR", "10").rstrip("s"))


def main(cairn, load, storage_class="STANDARD_IA"):
    def upload(bucket, seconds, *flags):
        return json.loads(run(load, "-hosts", store.hosts, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", bucket,
                              "-size", 256 << 10, "-duration", f"{seconds}s", *flags))

    def moved():
        return json.loads(run(cairn, "lifecycle", "status", "--json", "--admin-listen", "127.0.0.1:9711"))[0]["transitioned"]

    with Store(os.path.abspath(cairn), drives=6, nodes=1, tls=False) as store:
        store.start("cairn", os.path.abspath(os.getenv("DIR", ".")))
        full = upload("old", 1.5 * SECONDS)  # enough for moves at three times the rate of the later uploads
        rule = ("<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Transition><Date>2020-01-01T00:00:00Z</Date>"
                f"<StorageClass>{storage_class}</StorageClass></Transition></Rule></LifecycleConfiguration>")
        store.configure("old", "lifecycle", rule)
        store.wait_until(moved)
        rate, began, before, cpu = full["ops"] / 2, time.monotonic(), moved(), store.cpu_seconds()
        beside = upload("new", SECONDS, "-rate", rate)
        count, took = moved() - before, time.monotonic() - began
        print(f"capacity: {full['ops']:.0f} uploads/s, p99 {full['p99']}")
        print(f"uploads:  {beside['ops']:.0f}/s, {beside['ops'] / rate:.0%} of half the capacity, p99 {beside['p99']}")
        print(f"moves:    {count / took:.0f}/s, {count / took / beside['ops']:.0%} of the uploads")
        print(f"server:   {(store.cpu_seconds() - cpu) / took:.2f} cores, at most {store.peak_mebibytes()} MiB")


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the store is removed
    main(*sys.argv[1:])
