package main

import (
	"os/exec"
	"testing"
)

// TestPrometheusRulesParseAndFire has Prometheus itself parse the rules and evaluate them, including the one that fires
// when no node is left to report.
func TestPrometheusRulesParseAndFire(t *testing.T) {
	if out, err := exec.Command("promtool", "test", "rules", "monitoring/prometheus-rules-test.yaml").CombinedOutput(); err != nil {
		t.Errorf("promtool (test/scripts/tools.sh install installs it): %v\n%s", err, out)
	}
}
