#!/usr/bin/env python3
"""Measures how fast a lifecycle rule moves objects of 256 KiB while clients upload at half of the store's capacity.

  test/bench/tiering.py CAIRN LOAD [CLASS]

CAIRN and LOAD are the binaries of cmd/cairn and test/bench/load. CLASS is STANDARD_IA by default. It needs curl.
DUR sets the seconds of each phase (10), and DIR where the six drives are (default: here).
"""
import base64, hashlib, json, os, signal, subprocess, sys, tempfile, time

ACCESS, SECRET, HOST, ADMIN = "benchkey", "benchsecret", "127.0.0.1:9710", "127.0.0.1:9711"
ENVIRONMENT = dict(PATH=os.environ["PATH"], CAIRN_ROOT_ACCESS_KEY=ACCESS, CAIRN_ROOT_SECRET_KEY=SECRET)
SECONDS = int(os.getenv("DUR", "10").rstrip("s"))


def run(*command):
    return subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, env=ENVIRONMENT, check=True).stdout


def measure(server, cairn, load, storage_class="STANDARD_IA"):
    def upload(bucket, seconds, *flags):
        return json.loads(run(load, "-hosts", HOST, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", bucket, "-pids", server.pid,
                              "-size", 256 << 10, "-duration", f"{seconds}s", *flags))

    def moved():
        return json.loads(run(cairn, "lifecycle", "status", "--json", "--admin-listen", ADMIN))[0]["transitioned"]

    run("curl", "-sf", "--retry", 100, "--retry-all-errors", "--retry-delay", 1, f"http://{ADMIN}/health/ready")
    full = upload("old", 1.5 * SECONDS)  # enough for moves at three times the rate of the later uploads
    rule = ("<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Transition><Date>2020-01-01T00:00:00Z</Date>"
            f"<StorageClass>{storage_class}</StorageClass></Transition></Rule></LifecycleConfiguration>")
    run("curl", "-fsS", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS}:{SECRET}", "--data-binary", rule,
        "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "Content-Type: text/xml",
        "-H", "Content-MD5: " + base64.b64encode(hashlib.md5(rule.encode()).digest()).decode(), f"http://{HOST}/old?lifecycle=")
    end = time.monotonic() + 120
    while not moved():
        if time.monotonic() > end:
            sys.exit("The rule has moved no object.")
        time.sleep(0.1)
    rate, began, before = full["ops"] / 2, time.monotonic(), moved()
    beside = upload("new", SECONDS, "-rate", rate)
    count, took = moved() - before, time.monotonic() - began
    print(f"capacity: {full['ops']:.0f} uploads/s, p99 {full['p99']}")
    print(f"uploads:  {beside['ops']:.0f}/s, {beside['ops'] / rate:.0%} of half the capacity, p99 {beside['p99']}")
    print(f"moves:    {count / took:.0f}/s, {count / took / beside['ops']:.0%} of the uploads")
    print(f"server:   {beside['cpu_us'] * beside['ops'] / 1e6:.2f} cores")


def main(cairn, *arguments):
    with tempfile.TemporaryDirectory(prefix="cairn-bench.", dir=os.getenv("DIR", ".")) as directory:
        command = [cairn, "server", "--data-dir", directory, "--zones", "3", "--drives-per-zone", "2", "--listen", HOST,
                   "--admin-listen", ADMIN, "--console-listen", "off"]
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
            try:
                measure(server, cairn, *arguments)
            finally:
                server.kill()


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the store is removed
    main(*sys.argv[1:])
