//go:build dist && long

package dist

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/torture"
)

// TestDocsKubernetesCommandsWork runs the manual's kubectl commands on a real Kubernetes, and edits the manifests as
// the manual says. There is no registry: the machines already have the images.
func TestDocsKubernetesCommandsWork(t *testing.T) {
	programs := kubePrograms(t)
	first, _, next := releases(t)
	k := &kubeOperator{ledger: torture.NewLedger(seed.Of(t)), began: time.Now()}
	k.kubeCluster = startKubernetes(t, programs, filepath.Join(first, "cairn-0.1.0-image-amd64.tar"), filepath.Join(next, "cairn-"+nextVersion+"-image-amd64.tar"))
	k.do("mkdir packaging")
	run(t, "docker", "cp", "../../../packaging/kubernetes", k.id+":/srv/packaging/")
	run(t, "docker", "cp", filepath.Join(first, "cairn-0.1.0-kubernetes.yaml"), k.id+":/srv/")
	t.Log(k.do("kubectl version"))

	k.do("for n in 1 2 3; do kubectl label node machine-$n topology.kubernetes.io/zone=zone-$n; done")
	k.install()
	k.identityProvider()
	stop := k.clients()
	k.scale()
	k.upgrade()
	k.maintenance()
	stop()
	k.uninstall()
	k.withoutZones()
}

// kubeOperator follows the manual.
type kubeOperator struct {
	*kubeCluster
	began  time.Time
	ledger *torture.Ledger
	// removing is set while the Service may include a node that has left, which returns 503 as the manual says.
	removing atomic.Bool

	// The Service, as connect found it.
	endpoint string
	client   *http.Client
	root     aws.Credentials
}

// The files that the manual says to edit.
const (
	kustomization   = "packaging/kubernetes/kustomization.yaml"
	nodeStatefulSet = "packaging/kubernetes/node/statefulset.yaml"
)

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
	return documented(k.t, "install.md", mark)
}

func (k *kubeOperator) edit(file, from, to string) {
	k.t.Helper()
	k.do(fmt.Sprintf("grep -q '%s' %s; sed -i 's/%[1]s/%[3]s/' %[2]s", from, file, to))
}

// allReady waits until exactly this number of pods exists, and all are ready.
func (k *kubeOperator) allReady(pods int) {
	k.t.Helper()
	k.until(fmt.Sprintf(`out=$(kubectl -n cairn get pods --no-headers); echo "$out"
test "$(wc -l <<<"$out") $(grep -c '1/1 *Running' <<<"$out")" = "%d %[1]d"`, pods))
}

// wantNodes checks the nodes of the store, and returns them.
func (k *kubeOperator) wantNodes(nodes, zones int) []status.Node {
	k.t.Helper()
	var s status.Status
	if err := json.Unmarshal([]byte(k.do("kubectl -n cairn exec cairn-first-0 -- /cairn status --json")), &s); err != nil {
		k.t.Fatal(err)
	}
	if len(s.Nodes) != nodes || len(s.Zones) != zones {
		k.t.Fatalf("want %d nodes in %d zones: %+v", nodes, zones, s.Nodes)
	}
	return s.Nodes
}

func (k *kubeOperator) install() {
	k.edit(kustomization, "newTag: latest", "newTag: 0.1.0")
	if out := k.follow(k.block("kubernetes install")); !strings.Contains(out, "works") {
		k.t.Errorf("want the output to say that the installed store works:\n%s", out)
	}
	k.allReady(6)
	for _, n := range k.wantNodes(6, 3) {
		if machine := k.do("kubectl -n cairn get pod -o jsonpath={.spec.nodeName} " + n.Name); n.Zone != strings.Replace(machine, "machine", "zone", 1) {
			k.t.Errorf("%s is in %s, but runs on %s", n.Name, n.Zone, machine)
		}
	}
	k.do("kubectl -n cairn exec cairn-0 -- /cairn try --endpoint " + inline(k.t, "install.md", "http://cairn."))
	k.connect()
	if err := k.store().CreateBucket(k.t.Context()); err != nil {
		k.t.Fatal(err)
	}
}

// connect finds the Service. Each request makes a new connection, so that a refused one is noticed.
func (k *kubeOperator) connect() {
	k.endpoint = "http://" + k.do("kubectl -n cairn get service cairn -o jsonpath={.spec.clusterIP}") + ":9000"
	k.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: k.dialer(), DisableKeepAlives: true}}
	k.root = aws.Credentials{AccessKeyID: "admin", SecretAccessKey: k.do("kubectl -n cairn get secret cairn-root -o jsonpath={.data.secret-key} | base64 -d")}
}

// store returns a client that never repeats a request.
func (k *kubeOperator) store() *s3store.Store {
	return s3store.Of(s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: &k.endpoint, UsePathStyle: true, Retryer: aws.NopRetryer{}, HTTPClient: k.client,
		Credentials: credentials.StaticCredentialsProvider{Value: k.root},
	}), "photos")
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

// clients write and read through the Service until stop is called. No request may fail, except as removing allows.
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
				if err != nil && !expected {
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
	k.edit(nodeStatefulSet, "replicas: 5", "replicas: 6")
	k.follow(k.block("kubernetes more"))
	k.wantNodes(7, 3)

	k.removing.Store(true)
	defer k.removing.Store(false)
	if out := k.follow(k.block("kubernetes leave")); !strings.Contains(out, "cairn-5") {
		k.t.Errorf("want the output of the removal to name cairn-5:\n%s", out)
	}
	k.until(`out=$(kubectl -n cairn exec cairn-first-0 -- /cairn status); echo "$out"; [[ $out != *cairn-5* ]]`)
	k.edit(nodeStatefulSet, "replicas: 6", "replicas: 5")
	k.follow(k.block("kubernetes fewer"))
	k.allReady(6)
	k.wantNodes(6, 3)
}

func (k *kubeOperator) upgrade() {
	// Kubernetes reports each change of the Service's endpoints.
	k.do(`setsid -f kubectl -n cairn get endpointslices -l kubernetes.io/service-name=cairn --watch \
	-o 'jsonpath={.endpoints[*].conditions.ready}{"\n"}' >ready.log 2>&1`)
	k.until("grep -q true ready.log")
	k.edit(kustomization, "newTag: 0.1.0", "newTag: "+nextVersion)
	k.follow(k.block("kubernetes upgrade"))
	k.allReady(6)
	fewest := 6
	for line := range strings.Lines(k.do("cat ready.log")) {
		fewest = min(fewest, strings.Count(line, "true"))
	}
	if fewest != 5 {
		k.t.Errorf("at worst, %d pods were ready during the upgrade, want 5:\n%s", fewest, k.do("cat ready.log"))
	}
	for _, n := range k.wantNodes(6, 3) {
		if out := k.do("kubectl -n cairn exec -c cairn " + n.Name + " -- /cairn version"); !strings.HasPrefix(out, "cairn v"+nextVersion+" ") {
			k.t.Errorf("%s after the upgrade: %s", n.Name, out)
		}
	}
}

// maintenance checks that the disruption budget counts the pods of both StatefulSets together.
func (k *kubeOperator) maintenance() {
	evict := func(pod string) string {
		return fmt.Sprintf(`kubectl create --raw /api/v1/namespaces/cairn/pods/%s/eviction -f - <<<'{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%[1]s"}}'`, pod)
	}
	k.until(`test "$(kubectl -n cairn get pdb cairn -o jsonpath={.status.disruptionsAllowed})" = 1`)
	k.follow(evict("cairn-first-0"))
	if out, err := k.try(evict("cairn-1")); err == nil || !strings.Contains(out, "disruption budget") {
		k.t.Errorf("a second pod may be evicted: %s", out)
	}
	k.allReady(6)
}

func (k *kubeOperator) uninstall() {
	const claims = `test "$(kubectl -n cairn get pvc -o name | wc -l)" = `
	remove := func() {
		k.follow(inline(k.t, "install.md", "kubectl -n cairn delete -k"))
		k.until(`test -z "$(kubectl -n cairn get pods,services,statefulsets,pdb -o name)"`)
		k.do(claims + "6")
	}
	remove()
	k.follow(k.block("kubernetes more"))
	k.allReady(6)
	k.connect()
	before := len(k.ledger.Faults())
	for _, key := range k.ledger.Keys() {
		if err := k.get(k.t.Context(), k.store(), key); err != nil {
			k.t.Errorf("after installing again: %v", err)
		}
	}
	for _, f := range k.ledger.Faults()[before:] {
		k.t.Errorf("after installing again: %v", f)
	}

	remove()
	files := "find " + kubeDisks + "/disk-1-* -type f" // the volumes that are not retained
	k.do(`test -n "$(` + files + `)"`)
	k.follow(inline(k.t, "install.md", "kubectl -n cairn delete pvc"))
	k.do(claims + "0")
	k.until(`out=$(kubectl get pv); [[ $out != *Bound* ]]; out=$(` + files + `); test -z "$out"`)
}

// withoutZones installs the release's file on machines that have no zone.
func (k *kubeOperator) withoutZones() {
	k.do("kubectl delete namespace cairn; kubectl label nodes --all topology.kubernetes.io/zone-")
	file := strings.Replace(inline(k.t, "install.md", "-f cairn-"), "VERSION", "0.1.0", 1)
	commands := strings.Replace(k.block("kubernetes install"), "-k packaging/kubernetes", file, 1)
	waits := strings.Index(commands, "kubectl -n cairn rollout")
	k.follow(commands[:waits])
	k.until(`test "$(kubectl -n cairn get pods -o json | grep -c 'missing required label')" = 6`)
	k.follow(inline(k.t, "install.md", "kubectl label"))
	if out := k.follow(commands[waits:]); !strings.Contains(out, "works") {
		k.t.Errorf("want the output to say that the store works:\n%s", out)
	}
	k.wantNodes(6, 1)
	k.follow(strings.Replace(inline(k.t, "install.md", "kubectl -n cairn delete -k"), "-k packaging/kubernetes", file, 1))
}

// identityProvider registers the API server as docs/sts.md says, and uses a role with the token of a service account.
func (k *kubeOperator) identityProvider() {
	const issuer = kubeNet + ".0.10:6443"
	const public = "curl --fail -sS --cacert /cluster/cert.pem https://" + issuer + "/.well-known/openid-configuration"
	if out, err := k.try(public); err == nil || !strings.Contains(out, "403") {
		k.t.Errorf("the command of docs/sts.md is not needed: %s", out)
	}
	k.follow(inline(k.t, "sts.md", "kubectl"))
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
