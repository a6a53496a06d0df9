#!/usr/bin/env python3
"""Measures the server's CPU time for a PUT of 4 KiB without an event, and with one that is delivered to a webhook.

  test/bench/events.py LOAD CONTROL CAIRN...

LOAD, CONTROL and CAIRN are binaries of test/bench/load, test/bench/control and cmd/cairn. It needs curl. RATE sets the
uploads per second (500), DUR the seconds of each run (3), RUNS their number (3), and DIR where the six drives are.
"""
import json, os, signal, statistics, subprocess, sys

sys.dont_write_bytecode = True
from servers import ACCESS, SECRET, Store, run

ADMIN, RECEIVER = ["--admin-listen", "127.0.0.1:9711"], "127.0.0.1:9730"
RULE = ("<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue>"
        "<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>")


def measure(load, control, cairn):
    def cost(bucket, duration):
        before = store.cpu_seconds()
        result = json.loads(run(load, "-hosts", store.hosts, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", bucket,
                                "-size", 4 << 10, "-duration", duration, "-rate", os.getenv("RATE", "500")))
        store.wait_until(lambda: not any(t["queued"] for t in json.loads(run(cairn, "events", "status", "--json", *ADMIN))["targets"]))
        return 1e6 * (store.cpu_seconds() - before) / result["objects"]

    with Store(os.path.abspath(cairn), drives=6, nodes=1, tls=False) as store:
        receiver = store.enter_context(subprocess.Popen([control, "-idle", "-listen", RECEIVER]))
        store.callback(receiver.kill)
        store.start("cairn", os.path.abspath(os.getenv("DIR", ".")))
        run(cairn, "events", "target", "add", "hook", "webhook", "--set", f"url=http://{RECEIVER}/", *ADMIN)
        cost("events", "500ms")  # creates the bucket
        store.configure("events", "notification", RULE)
        duration = os.getenv("DUR", "3").rstrip("s") + "s"
        runs = [(cost("plain", duration), cost("events", duration)) for _ in range(int(os.getenv("RUNS", "3")))]
        plain, events = map(statistics.median, zip(*runs))
        print(f"{cairn}: {plain:.0f} µs without an event, {events:.0f} µs with one, {events / plain:.2f} times")


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the store is removed
    for binary in sys.argv[3:]:
        measure(sys.argv[1], sys.argv[2], binary)
