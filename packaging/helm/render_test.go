package helm

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"
)

// release is an installation of the chart.
type release struct {
	name    string
	values  string // YAML
	running int64  // the replicas that lookup finds; 0: there is no Kubernetes to ask

	parent    string // the chart that has this one as a subchart; "": none
	openShift bool
}

// documents returns what Helm would send to Kubernetes, including hooks.
func (r release) documents(t *testing.T) (documents []string, err error) {
	t.Helper()
	chart, err := loader.Load("cairn")
	must(t, err)
	if r.parent != "" {
		parent := &chartv2.Chart{Metadata: &chartv2.Metadata{APIVersion: "v2", Name: r.parent, Version: "1.0.0"}}
		parent.AddDependency(chart)
		chart = parent
	}
	capabilities := common.DefaultCapabilities.Copy()
	if r.openShift {
		capabilities.APIVersions = append(slices.Clone(capabilities.APIVersions), "security.openshift.io/v1")
	}
	values, err := util.ToRenderValues(chart, parseValues(t, r.values), common.ReleaseOptions{Name: r.name, Namespace: "storage"}, capabilities)
	if err != nil {
		return nil, err
	}
	var files map[string]string
	if r.running > 0 {
		files, err = engine.RenderWithClientProvider(chart, values, runningSet{replicas: r.running})
	} else {
		files, err = engine.Render(chart, values)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if text := strings.TrimSpace(files[name]); text != "" && strings.HasSuffix(name, ".yaml") {
			documents = append(documents, strings.Split(text, "\n---\n")...)
		}
	}
	return documents, err
}

// objects returns the documents by KIND/NAME, in Kubernetes' own types. An unknown field is an error.
func (r release) objects(t *testing.T) map[string]any {
	t.Helper()
	documents, err := r.documents(t)
	must(t, err)
	objects := map[string]any{}
	for _, text := range documents {
		var head metav1.PartialObjectMetadata
		must(t, yaml.Unmarshal([]byte(text), &head))
		var object any = &serviceMonitor{}
		if head.Kind != "ServiceMonitor" {
			object, err = scheme.Scheme.New(head.GroupVersionKind())
			must(t, err)
		}
		if err := yaml.UnmarshalStrict([]byte(text), object); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		objects[head.Kind+"/"+head.Name] = object
	}
	return objects
}

// serviceMonitor has the fields of the Prometheus Operator's type that the chart uses.
type serviceMonitor struct {
	metav1.PartialObjectMetadata
	Spec struct {
		JobLabel  string
		Selector  metav1.LabelSelector
		Endpoints []struct {
			Port, Path, Interval, Scheme string
			TLSConfig                    struct{ InsecureSkipVerify bool }
		}
	}
}

// runningSet responds to the chart's lookup of its StatefulSet.
type runningSet struct {
	dynamic.NamespaceableResourceInterface
	replicas int64
}

func (s runningSet) GetClientFor(string, string) (dynamic.NamespaceableResourceInterface, bool, error) {
	return s, false, nil
}

func (s runningSet) Get(context.Context, string, metav1.GetOptions, ...string) (*unstructured.Unstructured, error) {
	return &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"replicas": s.replicas}}}, nil
}

func parseValues(t *testing.T, text string) map[string]any {
	t.Helper()
	values, err := loader.LoadValues(strings.NewReader(text))
	must(t, err)
	return values
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
