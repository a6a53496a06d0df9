package helm

import (
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

func (r release) pods(t *testing.T) map[string]corev1.PodSpec {
	pods := map[string]corev1.PodSpec{}
	for name, object := range r.objects(t) {
		switch o := object.(type) {
		case *appsv1.StatefulSet:
			pods[name] = o.Spec.Template.Spec
		case *batchv1.Job:
			pods[name] = o.Spec.Template.Spec
		}
	}
	return pods
}

// secretAt returns the Secret that Kubernetes keeps up to date in a directory of a pod.
func secretAt(pod corev1.PodSpec, dir string) string {
	for _, mount := range pod.Containers[0].VolumeMounts {
		for _, v := range pod.Volumes {
			if mount.MountPath == dir && mount.SubPath == "" && v.Name == mount.Name && v.Secret != nil {
				return v.Secret.SecretName
			}
		}
	}
	return ""
}

func TestNodesFollowTheRootSecret(t *testing.T) {
	pod := statefulSet(t, "rootSecret: own").Template.Spec
	if !slices.ContainsFunc(pod.Containers[0].Env, func(v corev1.EnvVar) bool {
		return v.Name == "CAIRN_ROOT_CREDENTIALS_DIR" && secretAt(pod, v.Value) == "own"
	}) {
		t.Errorf("want the Secret in the directory of the root credentials: %v", pod)
	}
}

func TestHookBeforeTheFirstSyncWaitsForNoSecret(t *testing.T) {
	job := release{name: "cairn", values: "{tlsSecret: tls, adminTLS: true}"}.objects(t)["Job/cairn-check-scale"].(*batchv1.Job).Spec
	for _, v := range job.Template.Spec.Containers[0].Env {
		if v.ValueFrom != nil && (v.ValueFrom.SecretKeyRef.Optional == nil || !*v.ValueFrom.SecretKeyRef.Optional) {
			t.Errorf("want %s to be optional", v.Name)
		}
	}
	for _, v := range job.Template.Spec.Volumes {
		if v.Secret.Optional == nil || !*v.Secret.Optional {
			t.Errorf("want the volume %s to be optional", v.Name)
		}
	}
	if job.ActiveDeadlineSeconds == nil {
		t.Error("want a deadline")
	}
}

func TestEveryUpgradeAndRollbackIsChecked(t *testing.T) {
	const want = "pre-upgrade,pre-rollback"
	for _, running := range []int64{0, 5, 6, 7} {
		job := release{name: "cairn", running: running}.objects(t)["Job/cairn-check-scale"].(*batchv1.Job)
		if got := job.Annotations["helm.sh/hook"]; got != want {
			t.Errorf("with %d pods: want the hook %s, got %s", running, want, got)
		}
	}
}

func TestOpenShiftChoosesTheIDs(t *testing.T) {
	for _, c := range []struct {
		detected bool
		values   string
		want     int // IDs
	}{
		{false, "", 3}, {true, "", 0}, {false, "openShift: true", 0}, {true, "openShift: false", 3},
		{true, "podSecurityContext: {runAsUser: 1000660000}", 1},
	} {
		for name, pod := range (release{name: "cairn", values: "apply: {file: a}\n" + c.values, openShift: c.detected}).pods(t) {
			s := pod.SecurityContext
			ids := slices.DeleteFunc([]*int64{s.RunAsUser, s.RunAsGroup, s.FSGroup}, func(id *int64) bool { return id == nil })
			if len(ids) != c.want || !*s.RunAsNonRoot {
				t.Errorf("%s with %+v: got %v", name, c, s)
			}
		}
	}
}

func TestSubchartWithItsOwnNameUsesNothingOfItsParent(t *testing.T) {
	values := read(t, "testdata/everything.yaml")
	want, err := release{name: "store", values: values}.documents(t)
	must(t, err)
	values = "cairn:\n  fullnameOverride: store\n  " + strings.ReplaceAll(strings.TrimSpace(values), "\n", "\n  ") + "\n"
	got, err := release{name: "shop", parent: "shop", values: values}.documents(t)
	if must(t, err); !slices.Equal(got, want) {
		t.Errorf("want the objects of a release named store, got\n%s", strings.Join(got, "\n---\n"))
	}
}

func TestAllClientsOfTheAdminPortFollowAdminTLS(t *testing.T) {
	r := release{name: "cairn", values: "{tlsSecret: tls, adminTLS: true, apply: {file: a}, serviceMonitor: {enabled: true}}"}
	for name, pod := range r.pods(t) {
		c := pod.Containers[0]
		if !slices.Contains(c.Env, corev1.EnvVar{Name: "CAIRN_ADMIN_TLS", Value: "true"}) || secretAt(pod, "/etc/cairn/tls") != "tls" ||
			!slices.Contains(c.Env, corev1.EnvVar{Name: "CAIRN_TLS_CERT", Value: "/etc/cairn/tls/tls.crt"}) {
			t.Errorf("%s: want TLS with the certificate: %v", name, pod)
		}
		for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			if probe != nil && probe.HTTPGet.Scheme != corev1.URISchemeHTTPS {
				t.Errorf("%s: want HTTPS in %v", name, probe)
			}
		}
	}
	if got := r.objects(t)["ServiceMonitor/cairn"].(*serviceMonitor).Spec.Endpoints[0].Scheme; got != "https" {
		t.Errorf("want Prometheus to use https, got %q", got)
	}
}
