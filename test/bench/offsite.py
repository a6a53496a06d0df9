#!/usr/bin/env python3
"""Measures off-site backups, restores and tiers, with a MinIO as the provider.

  test/bench/offsite.py CAIRN LOAD MINIO [ROW...]

CAIRN and LOAD are the binaries of cmd/cairn and test/bench/load. Without a ROW, it measures all of these:

  small      the first backup of small objects, and rclone sync of a tenth of them
  clients    GETs and PUTs of small objects during a first backup, and without one
  large      the first backup of large objects, also beside clients, and restic backup of as many bytes
  unchanged  a round without changes, with many objects
  restore    from an empty machine to the first GET, with many objects
  memory     the peak memory of a first backup and of a restore, with a tenth of the many objects and with all
  tier       moves to a tier and GETs from it, and MinIO with its own tier

It needs curl, rclone and restic. The row tier also needs the Python package cryptography.
"""
import argparse, base64, contextlib, hashlib, json, os, shlex, shutil, signal, socket, subprocess, sys, tempfile, time, urllib.request

ACCESS, SECRET, PASSPHRASE = "benchkey", "benchsecret", "a passphrase for the benchmark"
ENVIRONMENT = dict(PATH=os.environ["PATH"], CAIRN_ROOT_ACCESS_KEY=ACCESS, CAIRN_ROOT_SECRET_KEY=SECRET, CAIRN_YES="true",
                   MINIO_ROOT_USER=ACCESS, MINIO_ROOT_PASSWORD=SECRET, MINIO_PROMETHEUS_AUTH_TYPE="public", MINIO_BROWSER="off",
                   MINIO_UPDATE="off", AWS_ACCESS_KEY_ID=ACCESS, AWS_SECRET_ACCESS_KEY=SECRET, RESTIC_PASSWORD=PASSPHRASE)
KIB, MIB = 1 << 10, 1 << 20
SMALL, LARGE = 16 * KIB, 16 * MIB
ROWS = ["small", "clients", "large", "unchanged", "restore", "memory", "tier"]
LOCAL = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def start(*command, **streams):
    return subprocess.Popen([str(word) for word in command], env=ENVIRONMENT, **streams)


def run(*command, body=None):
    process = start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    try:
        out, why = process.communicate(body)
    finally:
        process.kill()
    if process.returncode:
        sys.exit(f"{shlex.join(process.args)} has failed:\n{(out + why).decode()[-2000:]}")
    return out.decode()


def timed(function, *arguments):
    began = time.monotonic()
    function(*arguments)
    return time.monotonic() - began


def wait_for(what, condition, pause=0.05):
    """Returns when the successful check began."""
    end = time.monotonic() + 600
    while (now := time.monotonic()) < end:
        if condition():
            return now
        time.sleep(pause)
    sys.exit(f"Timed out waiting for {what}.")


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def progress(text):
    print(f"  ... {text}", file=sys.stderr, flush=True)


def report(case, result, goal):
    print(f"| {case} | {result} | {goal} |", flush=True)


class Server(contextlib.AbstractContextManager):
    """A process with one drive, which is removed with it."""

    def __init__(self, options):
        self.options, self.host, self.process = options, free_address(), None
        self.dir = tempfile.mkdtemp(prefix="cairn-bench.", dir=options.dir)

    def __exit__(self, *_):
        if self.process:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.dir)

    def file(self, name, content):
        with open(f"{self.dir}/{name}", "wb") as file:
            file.write(content)
        return file.name

    def launch(self, health, *command):
        with open(f"{self.dir}/log", "ab") as log:
            self.process = start(*command, stdout=log, stderr=log)

        def ready():
            if self.process.poll() is not None:
                sys.exit(f"{command[0]} has ended:\n" + run("tail", f"{self.dir}/log"))
            with contextlib.suppress(OSError), LOCAL.open(health):
                return True

        wait_for(health, ready)

    def proc(self, file, field):
        with open(f"/proc/{self.process.pid}/{file}") as lines:
            return next(int(line.split()[1]) for line in lines if line.startswith(field + ":"))

    def request(self, method, path, body=b""):
        md5, sha256 = base64.b64encode(hashlib.md5(body).digest()).decode(), hashlib.sha256(body).hexdigest()
        content = ["--data-binary", "@-", "-H", "Content-Type: text/xml", "-H", f"Content-MD5: {md5}"] if body else []
        return run("curl", "-sS", "--fail-with-body", "-X", method, "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS}:{SECRET}",
                   "-H", f"x-amz-content-sha256: {sha256}", *content, f"http://{self.host}/{path}", body=body)

    def load(self, bucket, op, size, *flags):
        return json.loads(run(self.options.load, "-hosts", self.host, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", bucket,
                              "-op", op, "-size", size, *flags))

    def fill(self, bucket, objects, size, *flags):
        step = 100_000  # the signatures of one run expire
        for done in range(0, objects, step):
            progress(f"writing {objects - done:,} objects of {size:,} bytes")
            self.load(bucket, "put", size, "-objects", min(step, objects - done), "-skip", done, "-duration", "1h",
                      "-clients", 4 if size > MIB else 128, *flags)

    def add_rule(self, bucket, storage_class):
        rule = ("<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix></Prefix></Filter><Transition>"
                f"<Date>2020-01-01T00:00:00Z</Date><StorageClass>{storage_class}</StorageClass></Transition></Rule></LifecycleConfiguration>")
        self.request("PUT", bucket + "?lifecycle=", rule.encode())


class MinIO(Server):
    def serve(self, scanner="slowest"):
        self.launch(f"http://{self.host}/minio/health/cluster", "env", f"MINIO_SCANNER_SPEED={scanner}", self.options.minio, "server",
                    "--quiet", "--address", self.host, "--config-dir", f"{self.dir}/config", "--certs-dir", f"{self.dir}/certs",
                    f"{self.dir}/drive")
        return self

    def traffic(self):
        """Returns the number of S3 requests so far, and the bytes that they have brought."""
        with LOCAL.open(f"http://{self.host}/minio/metrics/v3/api/requests") as response:
            lines = response.read().decode().splitlines()
        names = "minio_api_requests_total{", "minio_api_requests_traffic_received_bytes{"
        return [int(sum(float(line.split()[-1]) for line in lines if line.startswith(name))) for name in names]

    def add_tier(self, provider):
        """Sends what 'mc ilm tier add' does. Package s3api/minio/miniocrypt describes the encryption."""
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        provider.request("PUT", "cold")
        remote = dict(Endpoint=f"http://{provider.host}", AccessKey=ACCESS, SecretKey=SECRET, Bucket="cold")
        text = json.dumps(dict(Version="v1", Type="minio", Name="COLD", MinIO=remote)).encode()
        salt, nonce = os.urandom(32), os.urandom(8)
        cipher = AESGCM(hashlib.pbkdf2_hmac("sha256", SECRET.encode(), salt, 8192))
        sealed = cipher.encrypt(nonce + b"\1\0\0\0", text, b"\x80" + cipher.encrypt(nonce + b"\0\0\0\0", b"", None))
        self.request("PUT", "minio/admin/v3/tier", salt + b"\2" + nonce + sealed)
        return "COLD"

    def is_moved(self, bucket, _):
        after = ""
        while "<Key>" in (page := self.request("GET", f"{bucket}?marker={after}")):
            if "<StorageClass>STANDARD<" in page:
                return False
            after = page.rsplit("<Key>", 1)[1].split("<")[0]
        return True


class Cairn(Server):
    def __init__(self, options):
        super().__init__(options)
        self.admin, self.backups = free_address(), 0
        self.place = ["--data-dir", f"{self.dir}/data", "--admin-listen", self.admin]
        self.flags = [*self.place, "--listen", self.host, "--console-listen", "off", *shlex.split(options.server_flags)]
        self.passphrase = ["--passphrase", "@" + self.file("passphrase", PASSPHRASE.encode())]

    def serve(self):
        self.launch(f"http://{self.admin}/health/ready", self.options.cairn, "server", *self.flags)
        return self

    def restart(self):
        self.process.terminate()
        self.process.wait()
        self.serve()

    def command(self, *words):
        return run(self.options.cairn, *words, *self.place)

    def account(self, provider):
        secret = self.file("secret", SECRET.encode())
        return ["--endpoint", f"http://{provider.host}", "--no-tls", "--access-key", ACCESS, "--secret-key-file", secret]

    def add_site(self, provider):
        self.command("site", "add", "cloud", "--kind", "s3", *self.account(provider))

    def first_backup(self):
        """Returns the arguments of a backup to a new bucket."""
        self.backups += 1
        return ["backup", "start", f"cloud/backup{self.backups}", "--wait", *self.passphrase]

    def add_tier(self, provider):
        self.add_site(provider)
        self.command("media", "GLACIER_IR=cloud/cold")
        return "GLACIER_IR"

    def is_moved(self, bucket, size):
        total = json.loads(self.command("usage", bucket, "--json").splitlines()[-1])["total"]
        return sum(usage.get("offsite_bytes", 0) for usage in total["classes"]) >= size


@contextlib.contextmanager
def store_and_provider(options):
    with Cairn(options) as store, MinIO(options) as provider:
        store.serve().add_site(provider.serve())
        yield store, provider


def measure_round(store, provider, arguments):
    """Returns the seconds of a round, its requests and its uploaded bytes."""
    os.sync()
    before = provider.traffic()
    seconds = timed(store.command, *arguments)
    return seconds, *(now - was for now, was in zip(provider.traffic(), before))


def small_objects(options):
    with store_and_provider(options) as (store, provider):
        store.fill("small", options.small, SMALL, "-prefixes", 10)
        if "small" in options.rows:
            compare_with_rclone(options, store, provider)
        for op in ["get", "put"] if "clients" in options.rows else []:
            measure_clients(options, store, op)


def compare_with_rclone(options, store, provider):
    seconds, requests, _ = measure_round(store, provider, store.first_backup())
    config = "".join(f"[{name}]\ntype = s3\nprovider = {kind}\nenv_auth = true\nendpoint = http://{server.host}\n"
                     for name, kind, server in [("store", "Other", store), ("cloud", "Minio", provider)])
    provider.request("PUT", "rclone")
    os.sync()
    rclone = options.small // 10 / timed(run, "rclone", "sync", "store:small/0000", "cloud:rclone", "--transfers", options.transfers,
                                         "--config", store.file("rclone.conf", config.encode()), "--s3-no-check-bucket")
    rate = options.small / seconds
    report(f"first backup of {options.small:,} objects of 16 KiB",
           f"{rate:,.0f}/s in {seconds:.1f} s, rclone {rclone:,.0f}/s: {rate / rclone:.1f} times", "5 times")
    report("its requests", f"{requests:,}: one for {options.small * SMALL / MIB / requests:.1f} MiB", "8 MiB")


def measure_clients(options, store, op):
    """Measures in slices of a second, so that only those count that are wholly within the round."""
    def one_slice():
        target = ["small", op, SMALL, "-objects", options.small, "-prefixes", 10] if op == "get" else ["new", op, SMALL]
        return store.load(*target, "-duration", "1s", "-skip", 0 if op == "get" else time.time_ns() // 1000)["ops"]

    def is_running():
        return any(bucket.get("running") for bucket in json.loads(store.command("status", "--json")).get("offsite", []))

    def alone():
        os.sync()
        one_slice()
        return [one_slice() for _ in range(max(1, options.seconds // 2))]

    without, during = alone(), []
    with start(options.cairn, *store.first_backup(), *store.place, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as backup:
        wait_for("the round", lambda: backup.poll() is not None or is_running())
        while len(during) < options.seconds and (rate := one_slice()) and backup.poll() is None:
            during.append(rate)
        if backup.poll():
            sys.exit("The backup has failed.")
        backup.terminate()
    store.command("backup", "stop")
    wait_for("the end of the round", lambda: not is_running(), pause=0.5)
    without += alone()
    usual, result = sum(without) / len(without), "the round took less than a second: raise --small"
    if during:
        rate = sum(during) / len(during)
        result = f"{rate:,.0f}/s for {len(during)} s, otherwise {usual:,.0f}/s: {rate / usual:.0%}"
    report(f"{op.upper()}s of 16 KiB during a backup", result, "80%")


def large_objects(options):
    objects = max(1, options.large_mib * MIB // (4 * LARGE))
    mib = objects * 4 * LARGE // MIB
    with store_and_provider(options) as (store, provider):
        store.fill("large", objects, 4 * LARGE)
        rate = mib / measure_round(store, provider, store.first_backup())[0]
        store.fill("few", 100, SMALL)
        with start(options.load, "-hosts", store.host, "-access-key", ACCESS, "-secret-key", SECRET, "-bucket", "few", "-op", "get",
                   "-size", SMALL, "-objects", 100, "-rate", 500, "-duration", "10m", stdout=subprocess.DEVNULL) as clients:
            beside = mib / measure_round(store, provider, store.first_backup())[0]
            clients.terminate()
        os.mkdir(f"{store.dir}/files")
        for number in range(objects):  # restic would store equal files only once
            store.file(f"files/{number}", os.urandom(4 * LARGE))
        restic = ["restic", "--repo", f"s3:http://{provider.host}/restic", "--cache-dir", f"{store.dir}/cache"]
        run(*restic, "init")
        os.sync()
        peer = mib / timed(run, *restic, "backup", f"{store.dir}/files")
    report(f"first backup of {objects:,} objects of 64 MiB", f"{rate:,.0f} MiB/s, restic {peer:,.0f} MiB/s: {rate / peer:.1f} times", "2 times")
    report("the same beside 500 GETs a second", f"{beside:,.0f} MiB/s: {beside / peer:.1f} times", "2 times")


def measure_restore(options, provider, bucket):
    """Returns the seconds until the first GET, and the peak memory of the command in MiB."""
    with Cairn(options) as new:
        os.sync()
        began = time.monotonic()
        restore = start(options.cairn, "restore", "store", f"s3://{bucket}", *new.passphrase, *new.account(provider), *new.flags,
                        stdout=subprocess.DEVNULL)
        _, failed, usage = os.wait4(restore.pid, 0)
        if failed:
            sys.exit("The restore has failed.")
        new.serve().request("GET", "few/first")
        return time.monotonic() - began, usage.ru_maxrss / KIB


def many_objects(options):
    tenth, peaks = options.many // 10, []
    with store_and_provider(options) as (store, provider):
        store.request("PUT", "few")
        store.request("PUT", "few/first", b"x" * SMALL)  # is never inline, so its GET needs the provider
        for bucket, objects in [("tenth", tenth), ("rest", options.many - tenth)]:
            store.fill(bucket, objects, options.many_bytes)
            if bucket == "tenth" and "memory" not in options.rows:
                continue
            store.restart()  # which resets the peak
            first = measure_round(store, provider, store.first_backup())[0]
            peak = store.proc("status", "VmHWM") / KIB
            if {"restore", "memory"} & set(options.rows):
                restored, restore_peak = measure_restore(options, provider, f"backup{store.backups}")
                peaks.append((peak, restore_peak))
        size = f"{options.many:,} objects of {options.many_bytes:,} bytes"
        if "unchanged" in options.rows:
            seconds, requests, sent = measure_round(store, provider, ["backup", "start", "--wait"])
            report(f"a round without changes, {size}",
                   f"{seconds:.1f} s, {requests:,} requests, {sent / KIB:,.0f} KiB sent; the first took {first:.1f} s", "60 s, no data")
    if "restore" in options.rows:
        report(f"from an empty machine to the first GET, {size}", f"{restored:.1f} s", "60 s")
    if "memory" in options.rows:
        for name, few, many in zip(["the server in a first backup", "cairn restore store"], *peaks):
            report(f"peak memory of {name}, {tenth:,} and {options.many:,} objects", f"{few:,.0f} and {many:,.0f} MiB", "no growth")


def measure_tier(options, kind):
    """Returns the MiB/s of moves of 256 KiB and of 16 MiB, and of GETs. Moves count from the provider's first write on."""
    rates = []
    with kind(options) as store, MinIO(options) as provider:
        store.serve(*["fastest"] if kind is MinIO else [])  # its scanner finds the objects that are due
        storage_class = store.add_tier(provider.serve())
        for bucket, size in [("medium", 256 * KIB), ("large", LARGE)]:
            objects = max(1, options.tier_mib * MIB // size)
            store.fill(bucket, objects, size)
            os.sync()
            before = provider.proc("io", "wchar")
            store.add_rule(bucket, storage_class)
            began = wait_for("the first move", lambda: provider.proc("io", "wchar") > before + 256 * KIB, pause=0.01)
            wait_for("the uploads", lambda: provider.proc("io", "wchar") > before + objects * size, pause=0.01)
            ended = wait_for("the last move", lambda: store.is_moved(bucket, objects * size), pause=0.1)
            rates.append(objects * size / MIB / (ended - began))
        os.sync()
        rates.append(store.load("large", "get", LARGE, "-objects", objects, "-clients", 4, "-duration", f"{options.seconds}s")["mib"])
    return rates


def tiers(options):
    cases = [("moves of 256 KiB to the tier", "2 times"), ("moves of 16 MiB to the tier", "2 times"), ("GETs of 16 MiB from it", "1 time")]
    for (case, goal), rate, peer in zip(cases, measure_tier(options, Cairn), measure_tier(options, MinIO)):
        report(case, f"{rate:,.0f} MiB/s, MinIO {peer:,.0f} MiB/s: {rate / peer:.1f} times", goal)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for binary in "cairn", "load", "minio":
        parser.add_argument(binary)
    parser.add_argument("rows", nargs="*", default=ROWS)
    for flag, default, text in [
        ("small", 100_000, "objects of 16 KiB"), ("large-mib", 2048, "size of all large objects"), ("many", 1_000_000, "many objects"),
        ("many-bytes", 64, "size of each of them; up to 1,024 bytes are stored in the metadata"),
        ("tier-mib", 1024, "size of the moved objects of each size"), ("seconds", 8, "duration of measurements with clients"),
        ("transfers", 16, "of rclone"), ("dir", ".", "where the drives are"), ("server-flags", "", "more flags for cairn's servers"),
    ]:
        parser.add_argument("--" + flag, type=type(default), default=default, help=f"{text} (default {default!r})")
    options = parser.parse_intermixed_args()
    if set(options.rows) - set(ROWS):
        parser.error("the rows are " + ", ".join(ROWS))
    if min(options.small, options.many) < 10 or options.seconds < 1:
        parser.error("--small and --many must be at least 10, and --seconds at least 1")
    options.dir = os.path.abspath(options.dir)
    print("| Case | Result | Goal |\n| --- | --- | --- |")
    for measure, rows in [(small_objects, ROWS[:2]), (large_objects, ["large"]), (many_objects, ROWS[3:6]), (tiers, ["tier"])]:
        if set(rows) & set(options.rows):
            progress(f"that took {timed(measure, options):.0f} s")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the stores are removed
    main()
