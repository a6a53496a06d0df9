//go:build dist && long

package dist

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/torture"
)

// TestDocsKubernetesCommandsWork runs the manual's helm and kubectl commands on a real Kubernetes. There is no
// registry: the machines already have the images. Each scenario begins with an empty namespace.
func TestDocsKubernetesCommandsWork(t *testing.T) {
	programs := kubePrograms(t)
	first, _, next := releases(t)
	cluster := startKubernetes(t, programs, filepath.Join(first, "cairn-0.1.0-image-amd64.tar"),
		filepath.Join(next, "cairn-"+nextVersion+"-image-amd64.tar"))
	cluster.do("mkdir packaging")
	run(t, "docker", "cp", "../../../packaging/kubernetes", cluster.id+":/srv/packaging/")
	for _, file := range []string{first + "/cairn-0.1.0.tgz", next + "/cairn-" + nextVersion + ".tgz", next + "/cairn-" + nextVersion + "-kubernetes.yaml"} {
		run(t, "docker", "cp", file, cluster.id+":/srv/")
	}
	t.Log(cluster.do("kubectl version; helm version; helm lint --strict cairn-*.tgz"))

	scenario := func(name string, steps func(*kubeOperator)) {
		if !t.Run(name, func(t *testing.T) {
			k := &kubeOperator{ledger: torture.NewLedger(seed.Of(t)), began: time.Now(), version: nextVersion}
			k.kubeCluster = &kubeCluster{machine: &machine{t: t, id: cluster.id}, workers: cluster.workers}
			k.do("kubectl delete namespace cairn --ignore-not-found")
			k.do("for n in 1 2 3; do kubectl label --overwrite node machine-$n topology.kubernetes.io/zone=zone-$n; done")
			k.write("values.yaml", k.block("values"))
			k.follow(k.block("secret"))
			steps(k)
		}) {
			t.FailNow() // the cleanup prints the state of this scenario
		}
	}
	scenario("chart", func(k *kubeOperator) {
		k.version = "0.1.0"
		k.install()
		k.identityProvider()
		stop := k.clients()
		k.scale()
		k.version = nextVersion
		k.upgrade("upgrade", 5)
		k.wantVersion()
		k.maintenance()
		k.loseVolume()
		k.uninstall(stop)
	})
	scenario("single", (*kubeOperator).onePod)
	scenario("plain", (*kubeOperator).withoutZones)
}

// kubeOperator follows the manual.
type kubeOperator struct {
	*kubeCluster
	began   time.Time
	version string // replaces VERSION in the manual
	ledger  *torture.Ledger
	// removing is set while the Service may include a node that has left, which returns 503 as the manual says.
	removing atomic.Bool
	// uninstalling is set when any request may fail. Acknowledged writes must still survive.
	uninstalling atomic.Bool

	// The Service, as connect found it.
	endpoint string
	client   *http.Client
	root     aws.Credentials
}

// kubeKeys is the number of keys that the clients use.
const kubeKeys = 60

// follow runs commands of the manual.
func (k *kubeOperator) follow(commands string) string {
	k.t.Helper()
	k.t.Logf("%4.0fs\n%s", time.Since(k.began).Seconds(), strings.TrimSpace(commands))
	return k.do(commands)
}

func (k *kubeOperator) block(mark string) string {
	k.t.Helper()
	return strings.NewReplacer("VERSION", k.version, "registry.example.com/", "").Replace(documented(k.t, "guides/kubernetes.md", mark))
}

func (k *kubeOperator) inline(beginning string) string {
	k.t.Helper()
	return strings.ReplaceAll(inline(k.t, "guides/kubernetes.md", beginning), "VERSION", k.version)
}

func (k *kubeOperator) write(file, text string) {
	k.t.Helper()
	k.do("cat >" + file + " <<'END'\n" + text + "END")
}

func (k *kubeOperator) edit(file, from, to string) {
	k.t.Helper()
	k.do(fmt.Sprintf("grep -q '%s' %s; sed -i 's/%[1]s/%[3]s/' %[2]s", from, file, to))
}

// allReady waits until exactly this number of pods exists, and all are ready.
func (k *kubeOperator) allReady(pods int) {
	k.t.Helper()
	k.until(fmt.Sprintf(`out=$(kubectl -n cairn get pods -l app.kubernetes.io/name=cairn --no-headers); echo "$out"
test "$(wc -l <<<"$out") $(grep -c '1/1 *Running' <<<"$out")" = "%d %[1]d"`, pods))
}

// wantNodes checks the nodes of the store, and returns them.
func (k *kubeOperator) wantNodes(nodes, zones int) []status.Node {
	k.t.Helper()
	var s status.Status
	if err := json.Unmarshal([]byte(k.do("kubectl -n cairn exec cairn-0 -- /cairn status --json")), &s); err != nil {
		k.t.Fatal(err)
	}
	if len(s.Nodes) != nodes || len(s.Zones) != zones {
		k.t.Fatalf("want %d nodes in %d zones: %+v", nodes, zones, s.Nodes)
	}
	return s.Nodes
}

func (k *kubeOperator) install() {
	if out := k.follow(k.block("install")); !strings.Contains(out, "works") {
		k.t.Errorf("want the output to say that the installed store works:\n%s", out)
	}
	k.allReady(6)
	for _, n := range k.wantNodes(6, 3) {
		if machine := k.do("kubectl -n cairn get pod -o jsonpath={.spec.nodeName} " + n.Name); n.Zone != strings.Replace(machine, "machine", "zone", 1) {
			k.t.Errorf("%s is in %s, but runs on %s", n.Name, n.Zone, machine)
		}
	}
	k.do("kubectl -n cairn exec cairn-0 -- /cairn try --endpoint " + k.inline("http://cairn."))
	k.connect()
	k.wantApplied()
	testkit.Must(k.t, k.store().CreateBucket(k.t.Context()))
}

// wantApplied checks that the Job has created the bucket of the manual's values.
func (k *kubeOperator) wantApplied() {
	k.t.Helper()
	out, err := k.s3Client().GetBucketVersioning(k.t.Context(), &s3.GetBucketVersioningInput{Bucket: aws.String("backups")})
	if err != nil || out.Status != "Enabled" {
		k.t.Errorf("want the bucket backups with versioning: %+v, %v", out, err)
	}
}

// connect finds the Service. Each request makes a new connection, so that a refused one is noticed.
func (k *kubeOperator) connect() {
	k.endpoint = "http://" + k.do("kubectl -n cairn get service cairn -o jsonpath={.spec.clusterIP}") + ":9000"
	k.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: k.dialer(), DisableKeepAlives: true, ExpectContinueTimeout: time.Minute}}
	k.root = aws.Credentials{AccessKeyID: "admin", SecretAccessKey: k.do("kubectl -n cairn get secret cairn-root -o jsonpath={.data.secret-key} | base64 -d")}
}

func (k *kubeOperator) store() *s3store.Store { return s3store.Of(k.s3Client(), "photos") }

// s3Client returns a client that never repeats a request.
func (k *kubeOperator) s3Client() *s3.Client {
	return s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: &k.endpoint, UsePathStyle: true, Retryer: aws.NopRetryer{}, HTTPClient: k.client,
		Credentials: credentials.StaticCredentialsProvider{Value: k.root},
		// Otherwise, a 503 that arrives during the upload may look like a reset connection.
		ContinueHeaderThresholdBytes: 1,
	})
}

// get reads a key. The ledger checks the result.
func (k *kubeOperator) get(ctx context.Context, store *s3store.Store, key string) error {
	return k.ledger.Read(key, "the Service", func() ([]byte, error) {
		body, err := store.Get(ctx, key)
		if errors.Is(err, linear.ErrNotFound) {
			return nil, nil
		}
		return body, err
	})
}

// clients write and read through the Service until stop is called. Requests may fail only as the flags of k allow.
func (k *kubeOperator) clients() (stop func()) {
	ctx, cancel := context.WithCancel(k.t.Context())
	store := k.store()
	var wg sync.WaitGroup
	for id := range 3 {
		rnd := rand.New(rand.NewPCG(uint64(id), 7))
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				var err error
				if key := fmt.Sprint(rnd.IntN(kubeKeys)); rnd.IntN(2) == 0 {
					err = k.get(context.Background(), store, key)
				} else {
					k.ledger.Write(key, false, "the Service", func(body []byte) error {
						err = store.Put(context.Background(), key, body, linear.Condition{})
						return err
					})
				}
				var response interface{ HTTPStatusCode() int }
				expected := k.removing.Load() && errors.As(err, &response) && response.HTTPStatusCode() == http.StatusServiceUnavailable
				if err != nil && !expected && !k.uninstalling.Load() {
					k.t.Errorf("%4.0fs %v", time.Since(k.began).Seconds(), err)
				}
			}
		})
	}
	stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		acked, open, read := k.ledger.Counts()
		k.t.Logf("%d writes acknowledged, %d not answered, %d reads", acked, open, read)
		for _, f := range k.ledger.Faults() {
			k.t.Errorf("want reads to match the acknowledged writes: %v", f)
		}
	})
	k.t.Cleanup(stop)
	return stop
}

func (k *kubeOperator) scale() {
	const pods = "kubectl -n cairn get pods cairn-{0..5} -o 'jsonpath={.items[*].metadata.uid}'"
	before := k.do(pods)
	k.edit("values.yaml", "replicas: 6", "replicas: 7")
	k.follow(k.block("upgrade"))
	k.wantNodes(7, 3)

	k.edit("values.yaml", "replicas: 7", "replicas: 6")
	if out, err := k.try(k.block("upgrade")); err == nil {
		k.t.Fatalf("want the hook to reject fewer pods before the node has left:\n%s", out)
	}
	if out := k.follow(k.inline("kubectl -n cairn logs job/cairn-check")); !strings.Contains(out, "(cairn-6)") {
		k.t.Errorf("want the hook to name cairn-6:\n%s", out)
	}
	k.allReady(7)

	k.removing.Store(true)
	defer k.removing.Store(false)
	k.leave("leave", "cairn-6")
	k.follow(k.block("upgrade"))
	k.follow(k.inline("kubectl -n cairn delete pvc data-"))
	k.allReady(6)
	k.wantNodes(6, 3)
	if k.do(pods) != before {
		k.t.Error("want scaling to replace none of the other pods")
	}
}

// leave follows a block that removes a node, and waits until it has left the store and the Services.
func (k *kubeOperator) leave(mark, node string) {
	k.t.Helper()
	if out := k.follow(k.block(mark)); !strings.Contains(out, node) {
		k.t.Errorf("want the output of the removal to name %s:\n%s", node, out)
	}
	k.until(`out=$(kubectl -n cairn exec cairn-0 -- /cairn status); echo "$out"; [[ $out != *` + node + `* ]]`)
	k.until("kubectl -n cairn wait --for condition=Ready=false pod/" + node)
}

// upgrade follows a block that replaces the pods. ready is the number that must remain in the Service.
func (k *kubeOperator) upgrade(mark string, ready int) {
	k.do("rm -f ready.log") // an earlier watch may still write to it
	// Kubernetes reports each change of the Service's endpoints.
	k.do(`setsid -f kubectl -n cairn get endpointslices -l kubernetes.io/service-name=cairn --watch \
	-o 'jsonpath={.endpoints[*].conditions.ready}{"\n"}' >ready.log 2>&1`)
	k.until("grep -q true ready.log")
	k.follow(k.block(mark))
	k.do("kubectl -n cairn rollout status statefulset/cairn")
	fewest := math.MaxInt
	for line := range strings.Lines(k.do("cat ready.log")) {
		fewest = min(fewest, strings.Count(line, "true"))
	}
	if fewest != ready {
		k.t.Errorf("at worst, %d pods were ready during the upgrade, want %d:\n%s", fewest, ready, k.do("cat ready.log"))
	}
}

func (k *kubeOperator) wantVersion() {
	k.allReady(6)
	for _, n := range k.wantNodes(6, 3) {
		if out := k.do("kubectl -n cairn exec -c cairn " + n.Name + " -- /cairn version"); !strings.HasPrefix(out, "cairn v"+nextVersion+" ") {
			k.t.Errorf("%s after the upgrade: %s", n.Name, out)
		}
	}
}

// maintenance checks that the disruption budget allows only one pod to be down.
func (k *kubeOperator) maintenance() {
	evict := func(pod string) string {
		return fmt.Sprintf(`kubectl create --raw /api/v1/namespaces/cairn/pods/%s/eviction -f - <<<'{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%[1]s"}}'`, pod)
	}
	k.until(`test "$(kubectl -n cairn get pdb cairn -o jsonpath={.status.disruptionsAllowed})" = 1`)
	k.follow(evict("cairn-0"))
	if out, err := k.try(evict("cairn-1")); err == nil || !strings.Contains(out, "disruption budget") {
		k.t.Errorf("a second pod may be evicted: %s", out)
	}
	k.allReady(6)
}

// loseVolume empties the pod that has created the cluster.
func (k *kubeOperator) loseVolume() {
	k.follow(k.block("lost volume"))
	time.Sleep(5 * time.Minute) // the documented wait for the predecessor
	k.allReady(6)
	k.wantNodes(6, 3)
}

// onePod installs the manual's single pod with drives, TLS and the console. Helm waits for the Job.
func (k *kubeOperator) onePod() {
	k.do(`openssl req -x509 -newkey rsa:2048 -nodes -days 90 -keyout tls.key -out tls.crt -subj /CN=cairn -addext subjectAltName=DNS:console.example.com
kubectl -n cairn create secret tls cairn-tls --cert tls.crt --key tls.key`)
	k.write("single.yaml", k.block("one pod"))
	install, _, _ := strings.Cut(k.block("install"), "\n")
	k.follow(install + " -f single.yaml")
	k.wantNodes(1, 1)
	k.do(`out=$(kubectl -n cairn exec cairn-0 -- /cairn status --all); echo "$out"; [[ $out == */drives/disk1* && $out == */drives/disk2* ]]`)
	k.do(`curl --fail -sS --cacert tls.crt --resolve "console.example.com:9003:$(kubectl -n cairn get pod cairn-0 -o jsonpath={.status.podIP})" https://console.example.com:9003/`)
}

// wantData reads all keys that the clients have written.
func (k *kubeOperator) wantData() {
	k.t.Helper()
	before := len(k.ledger.Faults())
	for _, key := range k.ledger.Keys() {
		if err := k.get(k.t.Context(), k.store(), key); err != nil {
			k.t.Errorf("want to read %s: %v", key, err)
		}
	}
	for _, f := range k.ledger.Faults()[before:] {
		k.t.Errorf("want the acknowledged writes: %v", f)
	}
}

func (k *kubeOperator) uninstall(stopClients func()) {
	const claims = `test "$(kubectl -n cairn get pvc -o name | wc -l)" = `
	remove := func() {
		k.follow(k.inline("helm -n cairn uninstall"))
		k.until(`test -z "$(kubectl -n cairn get pods,services,statefulsets,pdb,jobs -o name)"`)
		k.do(claims + "6")
	}
	k.uninstalling.Store(true)
	remove()
	stopClients()
	k.follow(k.block("install"))
	k.allReady(6)
	k.connect()
	k.wantData()

	remove()
	files := "find " + kubeDisks + "/disk-1-* -type f" // the volumes that are not retained
	k.do(`test -n "$(` + files + `)"`)
	k.follow(k.inline("kubectl -n cairn delete pvc -l"))
	k.do(claims + "0")
	k.until(`out=$(kubectl get pv); [[ $out != *Bound* ]]; out=$(` + files + `); test -z "$out"`)
}

// withoutZones installs the release's file on machines that have no zone.
func (k *kubeOperator) withoutZones() {
	k.do("kubectl label nodes --all topology.kubernetes.io/zone-")
	file := k.inline("-f cairn-")
	commands := strings.Replace(k.block("plain"), "-k packaging/kubernetes", file, 1)
	waits := strings.Index(commands, "kubectl -n cairn rollout")
	k.follow(commands[:waits])
	k.until(`test "$(kubectl -n cairn get pods -o json | grep -c 'missing required label')" = 6`)
	k.follow(k.inline("kubectl label"))
	if out := k.follow(commands[waits:]); !strings.Contains(out, "works") {
		k.t.Errorf("want the output to say that the store works:\n%s", out)
	}
	k.wantNodes(6, 1)
	k.edit("packaging/kubernetes/kustomization.yaml", "newTag: latest", "newTag: "+k.version)
	k.follow(k.block("plain"))
}

// identityProvider registers the API server as docs/guides/openid-connect.md says, and uses a role with the token of a service
// account.
func (k *kubeOperator) identityProvider() {
	const issuer = kubeNet + ".0.10:6443"
	// Both documents must be public. Some distributions publish the first one by default.
	const public = "curl --fail --fail-early -sS --cacert /cluster/cert.pem https://" + issuer + "/{.well-known/openid-configuration,openid/v1/jwks}"
	if out, err := k.try(public); err == nil || !strings.Contains(out, "403") {
		k.t.Errorf("the command of docs/guides/openid-connect.md is not needed: %s", out)
	}
	k.follow(inline(k.t, "guides/openid-connect.md", "kubectl"))
	k.until(public)

	thumbprint := k.do("openssl x509 -in /cluster/cert.pem -outform der | sha1sum | cut -c-40")
	provider := k.query("iam", "Arn", "Action", "CreateOpenIDConnectProvider", "Url", "https://"+issuer, "ClientIDList.member.1", "cairn", "ThumbprintList.member.1", thumbprint)
	role := k.query("iam", "Arn", "Action", "CreateRole", "RoleName", "reader", "AssumeRolePolicyDocument", fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{
"Effect": "Allow", "Principal": {"Federated": %q}, "Action": "sts:AssumeRoleWithWebIdentity",
"Condition": {"StringEquals": {"%s:sub": "system:serviceaccount:default:default"}}}]}`, provider, issuer))
	token := k.do("kubectl create token default --audience cairn")
	k.query("sts", "SessionToken", "Action", "AssumeRoleWithWebIdentity", "RoleArn", role, "RoleSessionName", "pod", "WebIdentityToken", token)
}

// query sends pairs of parameters to IAM or STS. It returns the element of the response whose name ends with suffix.
func (k *kubeOperator) query(service, suffix string, pairs ...string) string {
	k.t.Helper()
	version, signer := "2011-06-15", sdktest.Signer{} // for STS, the token is the credential
	if service == "iam" {
		version, signer = "2010-05-08", sdktest.Signer{Key: k.root.AccessKeyID, Secret: k.root.SecretAccessKey, Service: service}
	}
	status, body := signer.PostForm(k.t, k.client, k.endpoint+"/", append([]string{"Version", version}, pairs...)...)
	m := regexp.MustCompile(suffix + ">([^<]+)</").FindStringSubmatch(body)
	if status != http.StatusOK || m == nil {
		k.t.Fatalf("%s returned %d, want 200 with an element that ends in %s:\n%s", service, status, suffix, body)
	}
	return m[1]
}
