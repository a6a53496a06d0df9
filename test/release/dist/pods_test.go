//go:build dist

package dist

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"cairn/test/testkit/wait"
)

// The parts of a StatefulSet that say how a container runs; packaging's own test checks all of it by Kubernetes' types.
type statefulSet struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Template    struct {
			Spec struct {
				Containers      []container
				Volumes         []volume
				SecurityContext struct {
					RunAsUser  int `yaml:"runAsUser"`
					RunAsGroup int `yaml:"runAsGroup"`
				} `yaml:"securityContext"`
			}
		}
	}
}

type volume struct {
	Name     string
	EmptyDir *struct{} `yaml:"emptyDir"`
	Secret   *struct{}
}

type container struct {
	Name, Image string
	Args        []string
	Env         []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct {
				FieldPath string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			SecretKeyRef    struct{ Key string }       `yaml:"secretKeyRef"`
			ConfigMapKeyRef struct{ Name, Key string } `yaml:"configMapKeyRef"`
		} `yaml:"valueFrom"`
	}
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	ReadinessProbe struct {
		HTTPGet struct{ Path string } `yaml:"httpGet"` // on the admin port
	} `yaml:"readinessProbe"`
}

// pod is one of the set's, run by Docker as the kubelet would run it.
type pod struct {
	t            *testing.T
	set          statefulSet
	configMaps   map[string]map[string]string
	secretDir    string // see writeRootSecret
	name, zone   string
	network, run string // run names what belongs to this test
}

func secretValue(key string) string { return key + "-of-the-test" }

// writeRootSecret returns a directory with the files of the root Secret, which the pods' user may read.
func writeRootSecret(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, key := range []string{"access-key", "secret-key"} {
		if err := os.WriteFile(filepath.Join(dir, key), []byte(secretValue(key)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "chmod", "-R", "a+rX", dir) // regardless of the umask
	return dir
}

// arguments of docker run for a container of the pod.
func (p *pod) arguments(c container) []string {
	user := p.set.Spec.Template.Spec.SecurityContext
	args := []string{"--network", p.network, "--read-only", "--cap-drop", "ALL", "--user", fmt.Sprintf("%d:%d", user.RunAsUser, user.RunAsGroup), "--no-healthcheck"}
	known := map[string]string{}
	for _, e := range c.Env {
		value := regexp.MustCompile(`\$\((\w+)\)`).ReplaceAllStringFunc(e.Value, func(ref string) string { return known[ref[2:len(ref)-1]] })
		switch from := e.ValueFrom; {
		case from.SecretKeyRef.Key != "":
			value = secretValue(from.SecretKeyRef.Key)
		case from.ConfigMapKeyRef.Key != "":
			value = p.configMaps[from.ConfigMapKeyRef.Name][from.ConfigMapKeyRef.Key]
		case from.FieldRef.FieldPath == "metadata.name":
			value = p.name
		case from.FieldRef.FieldPath == "metadata.labels['topology.kubernetes.io/zone']":
			value = p.zone
		case from.FieldRef.FieldPath == "spec.nodeName":
			value = "machine-of-" + p.name
		case from.FieldRef.FieldPath != "":
			p.t.Errorf("%s comes from %s, want a field that this test simulates", e.Name, from.FieldRef.FieldPath)
		}
		known[e.Name] = value
		args = append(args, "--env", e.Name+"="+value)
	}
	volumes := map[string]volume{}
	for _, v := range p.set.Spec.Template.Spec.Volumes {
		volumes[v.Name] = v
	}
	for _, m := range c.VolumeMounts {
		switch v := volumes[m.Name]; {
		case m.Name == "data":
			args = append(args, "--volume", p.run+"-"+p.name+":"+m.MountPath)
		case v.EmptyDir != nil:
			args = append(args, "--tmpfs", m.MountPath+":mode=1777")
		case v.Secret != nil:
			args = append(args, "--volume", p.secretDir+":"+m.MountPath+":ro")
		default:
			p.t.Errorf("volume %s has an unknown source, want one that this test simulates", m.Name)
		}
	}
	return append(append(args, c.Image), c.Args...)
}

// start runs the server.
func (p *pod) start(ctx context.Context) error {
	spec := p.set.Spec.Template.Spec
	_, err := command(ctx, "", nil, append([]string{"docker", "run", "-d", "--name", p.run + "-" + p.name, "--hostname", p.name,
		"--network-alias", p.name + "." + p.set.Spec.ServiceName}, p.arguments(spec.Containers[0])...)...)
	return err
}

// ready asks what the readiness probe asks, until ctx ends.
func (p *pod) ready(ctx context.Context) error {
	address, err := command(ctx, "", nil, "docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", p.run+"-"+p.name)
	if err != nil {
		return err
	}
	url := "http://" + address + ":9001" + p.set.Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet.Path
	for ; ; time.Sleep(200 * time.Millisecond) {
		resp, err := http.Get(url)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			err = fmt.Errorf("%s", resp.Status)
		}
		state, _ := command(ctx, "", nil, "docker", "inspect", "--format", "{{.State.Running}}", p.run+"-"+p.name)
		if state != "true" || ctx.Err() != nil {
			logs, _ := command(context.Background(), "", nil, "docker", "logs", "--tail", "20", p.run+"-"+p.name)
			return fmt.Errorf("%s is not ready: %w\n%s", p.name, err, logs)
		}
	}
}

// wantStatus checks that the pod with a name counts six nodes in three zones immediately, and reaches all of them. On a
// busy machine, a node may miss the second that status waits for it, so only that part is repeated.
func (p *pod) wantStatus(name string) {
	p.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(500 * time.Millisecond) {
		out := run(p.t, "docker", "exec", p.run+"-"+name, "/cairn", "status", "--all")
		up := regexp.MustCompile(`nodes +(\d) of 6 up`).FindStringSubmatch(out)
		zones := strings.Contains(out, "zone zone-0") && strings.Contains(out, "zone zone-1") && strings.Contains(out, "zone zone-2")
		if up == nil || !zones || up[1] != "6" && time.Now().After(end) {
			p.t.Fatalf("want six nodes up in three zones:\n%s", out)
		}
		if up[1] == "6" {
			return
		}
	}
}

// kubernetes runs the pods of the release's manifests, with their arguments, variables and volumes, in three zones: a
// first start, and one after all were stopped.
func kubernetes(t *testing.T, release string) {
	images, err := filepath.Glob(filepath.Join(release, "*-image-amd64.tar"))
	if err != nil || len(images) != 1 {
		t.Fatal(images, err)
	}
	before, _ := command(t.Context(), "", nil, "docker", "image", "inspect", "--format", "{{.Id}}", "cairn:latest")
	loaded := run(t, "docker", "load", "-i", images[0])
	id := fmt.Sprintf("cairn-test-%d", os.Getpid())
	run(t, "docker", "network", "create", id)
	secretDir := writeRootSecret(t)
	var pods []*pod
	t.Cleanup(func() {
		for _, p := range pods {
			_, _ = command(context.Background(), "", nil, "docker", "rm", "-f", id+"-"+p.name)
			_, _ = command(context.Background(), "", nil, "docker", "volume", "rm", "-f", id+"-"+p.name)
		}
		_, _ = command(context.Background(), "", nil, "docker", "network", "rm", id)
		for _, m := range regexp.MustCompile(`Loaded image: (\S+)`).FindAllStringSubmatch(loaded, -1) {
			_, _ = command(context.Background(), "", nil, "docker", "image", "rm", m[1])
		}
		if strings.HasPrefix(before, "sha256:") { // somebody's own
			_, _ = command(context.Background(), "", nil, "docker", "tag", before, "cairn:latest")
		}
	})
	configMaps := map[string]map[string]string{}
	for _, doc := range strings.Split(read(t, filepath.Join(release, "cairn-"+nextVersion+"-kubernetes.yaml")), "\n---\n") {
		var set statefulSet
		if err := yaml.Unmarshal([]byte(doc), &set); err != nil {
			t.Fatal(err)
		}
		var configMap struct{ Data map[string]string }
		if err := yaml.Unmarshal([]byte(doc), &configMap); err != nil {
			t.Fatal(err)
		}
		if set.Kind == "ConfigMap" {
			configMaps[set.Metadata.Name] = configMap.Data
		}
		for i := range set.Spec.Replicas {
			name := fmt.Sprintf("%s-%d", set.Metadata.Name, i)
			pods = append(pods, &pod{t: t, set: set, configMaps: configMaps, secretDir: secretDir, name: name, zone: fmt.Sprintf("zone-%d", len(pods)%3), network: id, run: id})
		}
	}
	if len(pods) != 6 {
		t.Fatalf("%d pods", len(pods))
	}
	all := func(what func(*pod, context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for _, p := range pods {
			wg.Go(func() {
				if err := what(p, ctx); err != nil {
					t.Error(err)
					cancel() // nobody waits for it
				}
			})
		}
		wg.Wait()
		if t.Failed() {
			t.FailNow()
		}
	}
	begin := func(p *pod, ctx context.Context) error { // a pod that cannot start ends the wait of its peers
		if err := p.start(ctx); err != nil {
			return err
		}
		return p.ready(ctx)
	}
	all(begin)
	if out := run(t, "docker", "exec", id+"-cairn-0", "/cairn", "try"); !strings.Contains(out, "works") {
		t.Error(out)
	}
	pods[0].wantStatus("cairn-4")
	all(func(p *pod, ctx context.Context) error {
		_, err := command(ctx, "", nil, "docker", "rm", "-f", id+"-"+p.name)
		return err
	})
	all(begin)
	run(t, "docker", "exec", id+"-cairn-2", "/cairn", "try")

	// The first pod loses its volume, and takes its own place after five minutes. A new cluster first spreads its metadata.
	wait.Until(t, 2*time.Minute, "both groups have five voters", func() bool {
		time.Sleep(time.Second)
		out, _ := command(t.Context(), "", nil, "docker", "exec", id+"-cairn-1", "/cairn", "status", "--all")
		return len(regexp.MustCompile(`(system|range) +5 voters`).FindAllString(out, -1)) == 2
	})
	run(t, "docker", "rm", "-f", id+"-cairn-0")
	run(t, "docker", "volume", "rm", id+"-cairn-0")
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	// The server exits while its predecessor still counts as up. Kubernetes then restarts it after ten seconds.
	for restarts := 0; ; restarts++ {
		err := begin(pods[0], ctx)
		if err == nil {
			break
		}
		if restarts == 3 || !strings.Contains(err.Error(), `there is a node "cairn-0" already`) {
			t.Fatal(err)
		}
		run(t, "docker", "rm", "-f", id+"-cairn-0")
		time.Sleep(10 * time.Second)
	}
	run(t, "docker", "exec", id+"-cairn-0", "/cairn", "try")
	pods[0].wantStatus("cairn-0")
}
