"""Starts the servers that compare.py measures. All of them listen only on this machine."""
import base64, contextlib, hashlib, json, os, ssl, subprocess, tempfile, time, urllib.request

ACCESS, SECRET = "benchkey", "benchsecret"
NET, BRIDGE = "10.231.77", "cairn-bench"
ENVIRONMENT = dict(
    PATH=os.environ["PATH"], CAIRN_ROOT_ACCESS_KEY=ACCESS, CAIRN_ROOT_SECRET_KEY=SECRET, AWS_ACCESS_KEY_ID=ACCESS,
    AWS_SECRET_ACCESS_KEY=SECRET, MINIO_ROOT_USER=ACCESS, MINIO_ROOT_PASSWORD=SECRET, MINIO_UPDATE="off",
    MINIO_ROOTDRIVE_THRESHOLD_SIZE="1MB")  # otherwise, MinIO rejects drives on the root file system


def run(*command):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, env=ENVIRONMENT)
    if done.returncode != 0:
        raise RuntimeError(f"{command[0]} failed: {done.stderr[-500:]}")
    return done.stdout


class Store(contextlib.ExitStack):
    """An empty store with default settings. Leaving the context ends its processes and removes its data."""

    def __init__(self, binary, drives, nodes, tls):
        super().__init__()
        self.binary, self.drives, self.tls, self.processes = binary, drives, tls, []
        self.addresses = [f"{NET}.{i + 1}" for i in range(nodes)] if nodes > 1 else ["127.0.0.1"]
        self.hosts = ",".join(address + ":9710" for address in self.addresses)

    def start(self, kind, parent):
        self.callback(os.sync)  # the next store must not pay for the removal of this one
        self.dir = self.enter_context(tempfile.TemporaryDirectory(prefix="cairn-bench.", dir=parent))
        self.log = self.enter_context(open(self.dir + "/log", "a+"))
        self.certificate, self.key = self.dir + "/certs/public.crt", self.dir + "/certs/private.key"
        os.mkdir(self.dir + "/certs")
        if self.tls:
            run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench",
                "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", self.key, "-out", self.certificate)
        if len(self.addresses) > 1:
            self.create_network()
        {"MinIO": self.start_minio, "SeaweedFS": self.start_seaweedfs, "limit": self.start_control}.get(kind, self.start_cairn)()

    def create_network(self):
        """Gives each node a network namespace on one bridge, because MinIO needs an address for each."""
        def ip(words):
            run("ip", *words.split())
        ip(f"link add {BRIDGE} up type bridge")
        self.callback(ip, f"link del {BRIDGE}")
        ip(f"addr add {NET}.254/24 dev {BRIDGE}")
        with contextlib.suppress(OSError, RuntimeError):  # where Docker runs, what a bridge forwards passes its firewall
            rule = ["FORWARD", "-i", BRIDGE, "-o", BRIDGE, "-j", "ACCEPT"]
            run("iptables", "-I", *rule)
            self.callback(run, "iptables", "-D", *rule)
        for i, address in enumerate(self.addresses):
            ip(f"netns add {BRIDGE}-{i}")
            self.callback(ip, f"netns del {BRIDGE}-{i}")
            ip(f"link add cb{i} master {BRIDGE} up type veth peer name eth0 netns {BRIDGE}-{i}")
            self.callback(ip, f"link del cb{i}")  # a namespace releases its links too late for the next run
            for step in f"addr add {address}/24 dev eth0", "link set eth0 up", "link set lo up":
                ip(f"-n {BRIDGE}-{i} {step}")

    def spawn(self, *arguments):
        prefix = ["ip", "netns", "exec", f"{BRIDGE}-{len(self.processes)}"] if len(self.addresses) > 1 else []
        process = subprocess.Popen([*prefix, self.binary, *map(str, arguments)], stdout=self.log, stderr=self.log, cwd=self.dir,
                                   env={**ENVIRONMENT, "HOME": self.dir})
        self.processes.append(process)
        self.callback(process.wait)
        self.callback(process.kill)

    def wait_until(self, condition):
        end = time.monotonic() + 120
        while time.monotonic() < end and all(process.poll() is None for process in self.processes):
            with contextlib.suppress(OSError, ValueError):
                if condition():
                    return
            time.sleep(0.1)
        self.log.seek(0)
        raise RuntimeError(f"{self.binary} has not become ready: {self.log.read()[-1000:]}")

    def wait_for(self, url):
        context = ssl.create_default_context(cafile=self.certificate if self.tls else None)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        self.wait_until(lambda: opener.open(url, timeout=5))

    def start_cairn(self):
        nodes, admin = len(self.addresses), ["--admin-listen", self.addresses[0] + ":9711"]
        for i, address in enumerate(self.addresses):
            flags = ["--tls-cert", self.certificate, "--tls-key", self.key] if self.tls else []
            if nodes == 1:
                zones = min(3, self.drives)
                flags += ["--zones", zones, "--drives-per-zone", self.drives // zones]
            else:
                flags += ["--node", f"n{i}", "--zone", "abc"[i * 3 // nodes], "--drives-per-zone", self.drives // nodes,
                          "--cluster-listen", address + ":9712", "--cluster-advertise", address + ":9712"]
                flags += ["--join-token", run(self.binary, "cluster", "token", *admin).strip()] if i else ["--cluster-init"]
            self.spawn("server", "--data-dir", f"{self.dir}/{i}", "--listen", address + ":9710", "--admin-listen", address + ":9711", *flags)
            self.wait_for(f"http://{address}:9711/health/ready")

        def uses_all_drives():  # the command fails while there are warnings
            status = json.loads(subprocess.run([self.binary, "status", "--json", *admin], capture_output=True, env=ENVIRONMENT).stdout)
            coded = any(p["scheme"] == "3+3" and p["healthy"] == p["count"] for p in status.get("placement_groups") or [])
            return coded and not status.get("moves") and all(group["voters"] == 5 for group in status["groups"])
        if nodes > 1:
            self.wait_until(uses_all_drives)

    def start_minio(self):
        nodes, drives = len(self.addresses), []
        for i in range(self.drives):
            os.mkdir(f"{self.dir}/{i}")
            drives.append((f"http://{self.addresses[i % nodes]}:9710" if nodes > 1 else "") + f"{self.dir}/{i}")
        for address in self.addresses:
            self.spawn("server", "--quiet", "--certs-dir", "certs", "--address", address + ":9710", "--console-address", address + ":9711", *drives)
        for address in self.addresses:
            self.wait_for(f"{'https' if self.tls else 'http'}://{address}:9710/minio/health/cluster")

    def start_seaweedfs(self):
        self.spawn("server", "-s3", "-s3.port=9710", "-dir=" + self.dir, "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
                   "-volume.max=100")  # each bucket takes seven volumes
        self.wait_for("http://127.0.0.1:9710/status")

    def start_control(self):
        self.spawn("-listen", self.hosts, "-idle")
        self.wait_for(f"http://{self.hosts}/")

    def configure(self, bucket, setting, xml):
        """Sets a bucket's configuration, such as "lifecycle". It needs curl."""
        run("curl", "-fsS", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS}:{SECRET}", "--data-binary", xml,
            "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "Content-Type: text/xml",
            "-H", "Content-MD5: " + base64.b64encode(hashlib.md5(xml.encode()).digest()).decode(),
            f"http://{self.hosts}/{bucket}?{setting}=")

    def cpu_seconds(self):
        """The clock ID is that of clock_getcpuclockid, which is more exact than /proc."""
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes)

    def peak_mebibytes(self):
        """Of the largest process."""
        lines = [line for process in self.processes for line in open(f"/proc/{process.pid}/status")]
        return max(int(line.split()[1]) for line in lines if line.startswith("VmHWM")) // 1024
