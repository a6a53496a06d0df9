package iam_test

import (
	"fmt"
	"testing"

	"cairn/s3api/auth/iam"
)

// TestFailures: a client that fails too often with a key is rejected for a while. Other clients are not affected.
func TestFailures(t *testing.T) {
	var f iam.Failures
	n := 0
	for ; n < 1000 && f.Count("10.0.0.1:5", "KEY"); n++ {
	}
	if n < 100 || n > 300 || !f.Refuses("10.0.0.1:6", "KEY") {
		t.Errorf("refused after %d failures: %t", n, f.Refuses("10.0.0.1:6", "KEY"))
	}
	if f.Refuses("10.0.0.2:5", "KEY") || f.Refuses("10.0.0.1:5", "OTHER") {
		t.Error("others are shut out")
	}
	for i := range 50_000 { // more than clientsMax
		f.Count(fmt.Sprintf("[2001:db8:%x:%x::1]:80", i>>16, i&0xffff), "")
	}
	if iam.Network("[2001:db8::1]:80") != iam.Network("[2001:db8::ffff:1]:81") || iam.Network("[2001:db8::1]:80") == iam.Network("[2001:db8:0:1::1]:80") {
		t.Error("a network of IPv6 counts as one client")
	}
}
