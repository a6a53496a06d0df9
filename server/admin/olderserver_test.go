package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// 'cairn replication status' and 'add' must keep working while the nodes are upgraded.
func TestReplicationClientAcceptsAServerWithoutGapsAndPlans(t *testing.T) {
	server := httptest.NewServer(http.NewServeMux())
	defer server.Close()
	c := &Client{Base: server.URL}
	if gaps, err := c.ReplicationGaps(t.Context(), ""); err != nil || len(gaps) > 0 {
		t.Errorf("got the gaps %v (%v), want none from an older server", gaps, err)
	}
	if plan, err := c.PlanReplication(t.Context(), RuleRequest{Bucket: "docs", To: "east"}); err != nil || len(plan.Unknown) != 1 {
		t.Errorf("got the plan %v (%v), want one unknown entry", plan, err)
	}
}
