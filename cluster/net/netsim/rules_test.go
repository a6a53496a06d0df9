package netsim

import (
	"testing"
	"time"
)

func TestRulesCombine(t *testing.T) {
	a1, a2, b1 := Place{"n1", "a"}, Place{"n2", "a"}, Place{"n3", "b"}
	r, err := Parse([]byte(`{"rules": [
		{"from": "zone:a", "to": "zone:b", "latency": "1ms"},
		{"from": "node:n3", "latency": "100ms", "bandwidth_bytes_per_s": 1000},
		{"bandwidth_bytes_per_s": 5000, "loss": 0.75},
		{"from": "zone:b", "to": "node:n1", "one_way": true, "black_hole": true, "loss": 0.75},
		{"from": "node:n2", "to": "!zone:a", "one_way": true, "partition": true}]}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := r.between(a1, b1), (conditions{latency: 101 * time.Millisecond, bandwidth: 1000, loss: 0.75}); got != want {
		t.Errorf("there: %+v", got)
	}
	if got, want := r.between(b1, a1), (conditions{latency: 101 * time.Millisecond, bandwidth: 1000, loss: 1, blackHole: true}); got != want {
		t.Errorf("back: %+v", got)
	}
	if got := r.between(b1, a2); !got.partition {
		t.Errorf("a partition is of both directions: %+v", got)
	}
	if got := r.between(a1, a1); got != (conditions{}) {
		t.Errorf("a node with itself: %+v", got)
	}
}
