package helm

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "generate the plain manifests")

// examples returns the defaults, all values together, and the values in the manual.
func examples(t *testing.T) []string {
	all := []string{"", read(t, "testdata/everything.yaml")}
	for _, m := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(read(t, "../../docs/guides/kubernetes.md"), -1) {
		all = append(all, m[1])
	}
	return all
}

func statefulSet(t *testing.T, values string) appsv1.StatefulSetSpec {
	return release{name: "cairn", values: values}.objects(t)["StatefulSet/cairn"].(*appsv1.StatefulSet).Spec
}

func TestChartPassesHelmLint(t *testing.T) {
	for _, values := range examples(t) {
		for _, m := range lint.RunAll("cairn", parseValues(t, values), "storage").Messages {
			if m.Severity >= support.WarningSev {
				t.Errorf("%v, with the values\n%s", m, values)
			}
		}
	}
}

func TestPlainManifestsAreGeneratedFromTheChart(t *testing.T) {
	const path = "../kubernetes/cairn.yaml"
	documents, err := release{name: "cairn"}.documents(t)
	must(t, err)
	documents = slices.DeleteFunc(documents, func(text string) bool { return strings.Contains(text, "helm.sh/hook:") })
	want := "# Generated from ../helm/cairn. Make your changes in kustomization.yaml.\n" + strings.Join(documents, "\n---\n") + "\n"
	if *update {
		must(t, os.WriteFile(path, []byte(want), 0o644))
	}
	if read(t, path) != want {
		t.Errorf("%s differs from the chart: run 'go test ./helm -update' in packaging", path)
	}
}

func TestObjectsReferToEachOther(t *testing.T) {
	for _, values := range examples(t) {
		objects := release{name: "store", values: values}.objects(t)
		set := objects["StatefulSet/store"].(*appsv1.StatefulSet).Spec
		server := set.Template.Spec.Containers[0]
		var peers []string
		for i := range *set.Replicas {
			peers = append(peers, fmt.Sprintf("store-%d.%s:9001", i, set.ServiceName))
		}
		if got := objects["ConfigMap/store-peers"].(*corev1.ConfigMap).Data["peers"]; got != strings.Join(peers, ",") {
			t.Errorf("want the peers %v, got %s", peers, got)
		}
		for _, mount := range server.VolumeMounts {
			if !slices.ContainsFunc(set.Template.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name }) &&
				!slices.ContainsFunc(set.VolumeClaimTemplates, func(c corev1.PersistentVolumeClaim) bool { return c.Name == mount.Name }) {
				t.Errorf("want a volume for the mount %s", mount.Name)
			}
		}
		for name, object := range objects {
			if !strings.Contains(name, "/store") {
				t.Errorf("%s would collide with another release", name)
			}
			switch o := object.(type) {
			case *corev1.Service:
				if !selects(o.Spec.Selector, set.Template.Labels) {
					t.Errorf("%s selects no node", name)
				}
				for _, port := range o.Spec.Ports {
					if !slices.Contains(server.Ports, corev1.ContainerPort{Name: port.TargetPort.StrVal, ContainerPort: port.Port}) {
						t.Errorf("%s: the pods lack the port %s", name, port.Name)
					}
					if port.Name == "admin" && o.Spec.Type != "" {
						t.Errorf("%s may expose the admin port", name)
					}
				}
				if m, ok := objects["ServiceMonitor/store"].(*serviceMonitor); ok && selects(m.Spec.Selector.MatchLabels, o.Labels) != (o.Name == set.ServiceName) {
					t.Errorf("%s: want Prometheus to scrape exactly the Service of the nodes", name)
				}
			case *batchv1.Job:
				if len(o.Spec.Template.Labels) > 0 {
					t.Errorf("%s: its pod has labels, so Services and the disruption budget may count it", name)
				}
			}
		}
	}
}

func selects(selector, of labels.Set) bool { return selector.AsSelector().Matches(of) }

func TestValuesReachTheObjects(t *testing.T) {
	values := read(t, "testdata/everything.yaml")
	objects := release{name: "cairn", values: values}.objects(t)
	env := statefulSet(t, values).Template.Spec.Containers[0].Env
	for name, value := range map[string]string{
		"CAIRN_DRIVES": "path=/drives/fast,label=meta;path=/drives/1", "CAIRN_CONSOLE_LISTEN": ":9003",
		"CAIRN_TLS_KEY": "/etc/cairn/tls/tls.key", "CAIRN_DOMAINS": "s3.example.com",
	} {
		if !slices.Contains(env, corev1.EnvVar{Name: name, Value: value}) {
			t.Errorf("want %s=%s in %v", name, value, env)
		}
	}
	settings := read(t, "../../docs/reference/configuration.md")
	for _, v := range env {
		if strings.HasPrefix(v.Name, "CAIRN_") && !strings.Contains(settings, "`"+v.Name+"`") {
			t.Errorf("%s is no setting of the server", v.Name)
		}
	}
	if want := (corev1.EnvVar{Name: "CAIRN_TRUSTED_PROXIES", Value: "10.42.7.0/24,fd00::1"}); !slices.Contains(env, want) {
		t.Errorf("want %v among the variables, got %v", want, env)
	}
	routes := map[string]string{}
	for _, rule := range objects["Ingress/cairn"].(*networkingv1.Ingress).Spec.Rules {
		routes[rule.Host] = rule.HTTP.Paths[0].Backend.Service.Port.Name
	}
	if want := "map[*.s3.example.com:s3 console.example.com:console s3.example.com:s3]"; fmt.Sprint(routes) != want {
		t.Errorf("want the routes %s, got %v", want, routes)
	}
	want := parseValues(t, values)["apply"].(map[string]any)["file"]
	if got := objects["ConfigMap/cairn-apply"].(*corev1.ConfigMap).Data["store.yaml"]; got != want {
		t.Errorf("want the file for apply unchanged: %q, got %q", want, got)
	}
}

func TestPodsOfAMachineFailAndAreDrainedTogether(t *testing.T) {
	if env := statefulSet(t, "").Template.Spec.Containers[0].Env; !slices.ContainsFunc(env, func(v corev1.EnvVar) bool {
		return v.Name == "CAIRN_MACHINE" && v.ValueFrom.FieldRef.FieldPath == "spec.nodeName"
	}) {
		t.Errorf("want the machine's name in %v", env)
	}
	budget := release{name: "cairn", values: "maxUnavailable: 2"}.objects(t)["PodDisruptionBudget/cairn"].(*policyv1.PodDisruptionBudget)
	if got := budget.Spec.MaxUnavailable.IntValue(); got != 2 {
		t.Errorf("want a budget of two pods, got %d", got)
	}
}

func TestScalingRestartsNoPod(t *testing.T) {
	if a, b := statefulSet(t, "replicas: 1").Template, statefulSet(t, "replicas: 7").Template; !reflect.DeepEqual(a, b) {
		t.Errorf("want the same pods:\n%v\n%v", a, b)
	}
}

func TestImmutableFieldsAreThoseOfTheReleasedManifests(t *testing.T) {
	text, err := exec.Command("git", "show", "420e29bb:packaging/kubernetes/node/statefulset.yaml").Output()
	must(t, err)
	var released appsv1.StatefulSet
	must(t, yaml.Unmarshal(text, &released))
	now := statefulSet(t, "image: {tag: 9.9.9}")
	now.Replicas, now.Template = released.Spec.Replicas, released.Spec.Template
	if !reflect.DeepEqual(now, released.Spec) {
		t.Errorf("want changes only in replicas and template:\n%v\n%v", now, released.Spec)
	}
}

func TestOnlyFewerPodsNeedAReachableStore(t *testing.T) {
	const check = "cluster check-scale cairn 6 --admin-listen=cairn-admin:9001"
	for running, more := range map[int64]string{0: " --if-reachable", 5: " --if-reachable", 6: " --if-reachable", 7: ""} {
		job := release{name: "cairn", running: running}.objects(t)["Job/cairn-check-scale"].(*batchv1.Job)
		if got := strings.Join(job.Spec.Template.Spec.Containers[0].Args, " "); got != check+more {
			t.Errorf("with %d pods: want %s, got %s", running, check+more, got)
		}
	}
}

func TestMistakesInValuesAreRejected(t *testing.T) {
	for _, c := range []struct{ name, values, want string }{
		{"cairn", "replicaCount: 3", "replicaCount"},
		{"cairn", "replicas: 0", "replicas"},
		{"cairn", "replicas: null", "replicas"},
		{"cairn", `rootSecret: ""`, "rootSecret"},
		{"cairn", "storage: {size: 100GB}", "size"},
		{"cairn", "drives: [{name: a, size: 1Ti, label: nvme}]", "label"},
		{"cairn", `drives: [{name: "a;b", size: 1Ti}]`, "name"},
		{"cairn", "drives: [{name: a, size: 1Ti}, {name: a, size: 2Ti}]", "twice"},
		{"cairn", "apply: {file: {buckets: {}}}", "want string"},
		{"cairn", "ingress: {consoleHost: a}", "console.enabled"},
		{"cairn", "console: {enabled: true}\ningress: {hosts: [a], consoleHost: a}", "its own host"},
		{"cairn", "ingress: {hosts: [a]}", "set ingress.trustedProxies"},
		{"cairn", "ingress: {hosts: [a], trustedProxies: [traefik]}", "trustedProxies"},
		{"cairn", "ingress: {hosts: [a], trustedProxies: [10.0.0.1]}\nenv: [{name: CAIRN_TRUSTED_PROXIES, value: 10.0.0.2}]", "move the value"},
		{"cairn", "adminTLS: true", "set tlsSecret"},
		{"cairn", "fullnameOverride: my.store", "host name"},
		{"my.store", "", "host name"},
	} {
		if _, err := (release{name: c.name, values: c.values}).documents(t); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %q: want an error with %q, got %v", c.name, c.values, c.want, err)
		}
	}
}
