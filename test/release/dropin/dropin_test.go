//go:build compose

package dropin

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"cairn/test/testkit/wait"
)

const (
	image    = "cairn-minio"
	patience = 2 * time.Minute // for each step, on a busy machine
)

// definition is the part of a compose file that the test reads.
type definition struct {
	Services map[string]struct{ Image string }
	Networks map[string]any
	Files    map[string]string `yaml:"x-files"` // a name that ends with a slash is a directory
	Expect   yaml.RawMessage   `yaml:"x-expect"`
}

func run(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func docker(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	out, err := run(ctx, "", append([]string{"docker"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	var err error
	if !wait.Poll(patience, 300*time.Millisecond, func() bool { err = check(); return err == nil }) {
		t.Fatalf("%s: want success within %v: %v", what, patience, err)
	}
}

func TestServiceDefinitionsForMinIOWork(t *testing.T) {
	files, err := filepath.Glob("testdata/*.yaml")
	if err != nil || len(files) < 80 {
		t.Fatalf("%d definitions, want at least 80: %v", len(files), err)
	}
	compose := []string{"docker", "compose"}
	if _, err := run(t.Context(), "", "docker", "compose", "version"); err != nil {
		compose = []string{"docker-compose"}
	}
	for i, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".yaml"), func(t *testing.T) {
			t.Parallel()
			p := &project{t: t, name: fmt.Sprintf("cairn-dropin-%d-%d", os.Getpid(), i), dir: t.TempDir()}
			p.prepare(file)
			p.up(compose)
			p.check()
		})
	}
}

// project is one running definition.
type project struct {
	t          *testing.T
	name, dir  string
	want       expectation
	services   []string
	containers map[string]string // by service
}

// prepare writes the definition unchanged, its files, and a second compose file that isolates its networks. Docker
// publishes no ports of isolated networks, so definitions can run side by side.
func (p *project) prepare(file string) {
	t := p.t
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var d definition
	if err := yaml.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	if err := yaml.UnmarshalWithOptions(d.Expect, &p.want, yaml.Strict()); err != nil {
		t.Fatalf("x-expect: %v", err)
	}
	p.want.Server, p.services = cmp.Or(p.want.Server, "minio"), slices.Sorted(maps.Keys(d.Services))
	for name, s := range d.Services {
		if s.Image != image {
			t.Fatalf("service %s has the image %q", name, s.Image)
		}
	}
	isolated := "networks:\n  default: {internal: true}\n"
	for name := range d.Networks {
		isolated += "  " + name + ": {internal: true}\n"
	}
	files := map[string]string{"compose.yaml": string(text), "isolated.yaml": isolated}
	maps.Copy(files, d.Files)
	if p.want.TLS {
		files["certs/public.crt"], files["certs/private.key"] = certificate(t)
	}
	for name, content := range files {
		dir, base := filepath.Split(p.dir + "/" + name)
		err := os.MkdirAll(dir, 0o755)
		if err == nil && base != "" {
			err = os.WriteFile(dir+base, []byte(content), 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func certificate(t *testing.T) (cert, key string) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{"minio", "localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// up starts the project, and waits until its init containers have succeeded and its health checks pass.
func (p *project) up(compose []string) {
	t := p.t
	t.Cleanup(p.remove)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := run(ctx, p.dir, slices.Concat(compose, []string{"-p", p.name, "-f", "compose.yaml", "-f", "isolated.yaml", "up", "-d"})...); err != nil {
		t.Fatal(err)
	}
	p.containers = map[string]string{}
	for line := range strings.Lines(docker(t, "ps", "-a", "--filter", p.label(), "--format", `{{.Label "com.docker.compose.service"}} {{.ID}}`)) {
		service, id, _ := strings.Cut(strings.TrimSpace(line), " ")
		p.containers[service] = id
	}
	for _, service := range p.services {
		stays := service == p.want.Server || slices.Contains(p.want.Stay, service)
		eventually(t, service, func() error {
			switch state := docker(t, "inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}{{with .State.Health}} {{.Status}}{{end}}", p.containers[service]); {
			case stays && (state == "running 0" || state == "running 0 healthy"), !stays && state == "exited 0":
				return nil
			case strings.HasPrefix(state, "exited"):
				t.Fatalf("%s has the state %q, want a service to keep running and a job to exit with 0", service, state)
				return nil
			default:
				return fmt.Errorf("state %s", state)
			}
		})
	}
}

func (p *project) label() string { return "label=com.docker.compose.project=" + p.name }

// remove does the work of "compose down -v", without the start of another compose process.
func (p *project) remove() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, kind := range [][2]string{{"container ls -a", "container rm -f -v"}, {"volume ls", "volume rm"}, {"network ls", "network rm"}} {
		ids, err := run(ctx, "", strings.Fields("docker "+kind[0]+" -q --filter "+p.label())...)
		if err == nil && ids != "" {
			if p.t.Failed() && strings.HasPrefix(kind[0], "container") {
				for id := range strings.FieldsSeq(ids) {
					state, _ := run(ctx, "", "docker", "inspect", "-f", "{{.Name}} {{json .State.Health}}", id)
					logs, _ := run(ctx, "", "docker", "logs", "--tail", "30", id)
					p.t.Logf("%s\n%s", state, logs)
				}
			}
			_, err = run(ctx, "", strings.Fields("docker "+kind[1]+" "+ids)...)
		}
		if err != nil {
			p.t.Error(err)
		}
	}
	if os.Geteuid() != 0 { // the containers wrote to bind mounts as root
		_, _ = run(ctx, "", "docker", "run", "--rm", "--network", "none", "-v", p.dir+":/project", image, "chmod", "-R", "a+rwX", "/project")
	}
}

// A volume with MinIO's data is explained and stays unchanged.
func TestOldVolumeIsExplainedAndUnchanged(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{".minio.sys", "photos"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	out, err := run(t.Context(), "", "docker", "run", "--rm", "--network", "none", "-v", dir+":/data", image, "server", "/data")
	if entries, _ := os.ReadDir(dir); err == nil || !strings.Contains(out, "contains data of MinIO") || len(entries) != 2 {
		t.Errorf("%v, %d entries: %s", err, len(entries), out)
	}
}

// As the first process of a container, mc ends on a signal instead of waiting to be killed.
func TestClientStopsOnASignal(t *testing.T) {
	id := docker(t, "run", "-d", "--network", "none", image, "ready", "local")
	t.Cleanup(func() { _, _ = run(context.Background(), "", "docker", "rm", "-f", "-v", id) })
	eventually(t, "mc", func() error {
		if logs := docker(t, "logs", id); !strings.Contains(logs, "waiting for local") {
			return fmt.Errorf("it has printed %q", logs)
		}
		return nil
	})
	docker(t, "stop", "-t", "60", id)
	if code := docker(t, "wait", id); code != "143" {
		t.Errorf("exit code %s", code)
	}
}

// The image contains the source of every program under the GPL or LGPL.
func TestImageContainsTheSourcesOfGPLPrograms(t *testing.T) {
	docker(t, "run", "--rm", "--network", "none", "-w", "/usr/share/source", image, "sh", "-ec",
		`for name in bash busybox glibc; do grep "^$name=" VERSIONS; ls ${name}_*.orig.tar.* ${name}_*.debian.tar.*; done; ls GPL-2 GPL-3 LGPL-2.1`)
}
