package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// TestManifests reads what kubectl would apply by Kubernetes' own types, which know every field; an unknown one is an
// error.
func TestManifests(t *testing.T) {
	text, err := render("kubernetes")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	sets := map[string]appsv1.StatefulSet{}
	for _, doc := range bytes.Split(text, []byte("\n---\n")) {
		var kind v1.TypeMeta
		if err := yaml.Unmarshal(doc, &kind); err != nil {
			t.Fatal(err)
		}
		found[kind.Kind]++
		strict := func(into any) {
			if err := yaml.UnmarshalStrict(doc, into); err != nil {
				t.Errorf("%s: %v\n%s", kind.Kind, err, doc)
			}
		}
		switch kind.APIVersion + " " + kind.Kind {
		case "v1 ConfigMap":
			strict(&corev1.ConfigMap{})
		case "v1 Service":
			strict(&corev1.Service{})
		case "policy/v1 PodDisruptionBudget":
			strict(&policyv1.PodDisruptionBudget{})
		case "apps/v1 StatefulSet":
			var set appsv1.StatefulSet
			strict(&set)
			sets[set.Name] = set
		default:
			t.Errorf("a kind that is not checked: %+v", kind)
		}
	}
	if fmt.Sprint(found) != "map[ConfigMap:1 PodDisruptionBudget:1 Service:3 StatefulSet:1]" {
		t.Errorf("found %v", found)
	}
	for name, set := range sets {
		pod := set.Spec.Template
		for key, value := range set.Spec.Selector.MatchLabels {
			if pod.Labels[key] != value {
				t.Errorf("%s: the selector's %s is %q, the pod's %q", name, key, value, pod.Labels[key])
			}
		}
		if got := set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String(); got != "100Gi" {
			t.Errorf("%s: volumes of %s", name, got)
		}
		if env := fmt.Sprint(pod.Spec.Containers[0].Env); strings.Contains(env, "CAIRN_CLUSTER_INIT") || !strings.Contains(env, "CAIRN_PEERS") {
			t.Errorf("%s: want the peers to decide whether a pod creates a cluster: %s", name, env)
		}
	}
	checkUpgrade(t, sets)
	checkManual(t, sets["cairn"])
}

// checkUpgrade: an upgrade has one node down at a time, and clients reach no node that has stopped listening.
func checkUpgrade(t *testing.T, sets map[string]appsv1.StatefulSet) {
	t.Helper()
	rolling := 0
	for name, set := range sets {
		if set.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType {
			rolling += int(*set.Spec.Replicas)
			if set.Name != "cairn" {
				t.Errorf("%s is updated while the nodes of cairn are", name)
			}
		}
		pod := set.Spec.Template.Spec
		hook := pod.Containers[0].Lifecycle
		if hook == nil || hook.PreStop == nil || hook.PreStop.Sleep == nil || hook.PreStop.Sleep.Seconds < 5 {
			t.Errorf("%s: a node stops listening before Kubernetes has taken it out of the service: %+v", name, hook)
		} else if left := *pod.TerminationGracePeriodSeconds - hook.PreStop.Sleep.Seconds; left < 30 {
			t.Errorf("%s: %d s are left for requests under way", name, left)
		}
		if probe := pod.Containers[0].ReadinessProbe; probe.SuccessThreshold*probe.PeriodSeconds < 15 {
			t.Errorf("%s: no time to catch up", name)
		} else if probe.InitialDelaySeconds <= 30 {
			t.Errorf("%s: the next node may stop while DNS still has the old address of this one", name)
		}
	}
	if rolling != 6 {
		t.Errorf("%d nodes are updated by themselves", rolling)
	}
}

// checkManual checks that docs/guides/kubernetes.md has what these manifests need. make kubernetes runs its commands.
func checkManual(t *testing.T, set appsv1.StatefulSet) {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	added := fmt.Sprintf("%s-%d", set.Name, *set.Spec.Replicas) // the first pod that an operator adds
	wanted := []string{"cluster leave " + added, "delete pvc " + set.Spec.VolumeClaimTemplates[0].Name + "-" + added}
	for _, spread := range set.Spec.Template.Spec.TopologySpreadConstraints {
		if spread.WhenUnsatisfiable == corev1.DoNotSchedule { // no pod runs on a machine without this label
			wanted = append(wanted, "kubectl label nodes --all "+spread.TopologyKey+"=")
		}
	}
	for _, text := range wanted {
		if !bytes.Contains(page, []byte(text)) {
			t.Errorf("docs/guides/kubernetes.md lacks %q", text)
		}
	}
}
