package config

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// A node may found a cluster only if every other node says that it has none.
func TestNoComposeNodeFoundsAClusterAlone(t *testing.T) {
	text, err := os.ReadFile("../../compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	if err := yaml.Unmarshal(text, &compose); err != nil || len(compose.Services) == 0 {
		t.Fatalf("want the services of compose.yaml, got %v", err)
	}
	for name, service := range compose.Services {
		t.Run(name, func(t *testing.T) {
			for variable, value := range service.Environment {
				t.Setenv(variable, os.Expand(value, func(s string) string { // ${NAME:-default}
					_, fallback, _ := strings.Cut(s, ":-")
					return fallback
				}))
			}
			c, err := load(t)
			if err != nil || c.ClusterInit || c.Node != name {
				t.Fatalf("want valid settings of node %s without cluster-init, got %v, %v", name, c.ClusterInit, err)
			}
			for other := range compose.Services {
				if !slices.Contains(c.Peers, other+":9001") {
					t.Errorf("want %s among the peers, got %v", other, c.Peers)
				}
			}
		})
	}
}
