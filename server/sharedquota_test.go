package server_test

import (
	"maps"
	"net/http"
	"testing"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit/tier"
)

func TestKeyOfABucketReadsItsQuotasAndNoOtherLimits(t *testing.T) {
	tier.Integration(t)
	l := newLab(t)
	l.setLimits(status.LimitSubject{Account: "root"}, map[string]string{"size": "1MiB", "buckets": "9", "read-requests": "1000"})
	k, err := admin.AddUser.Call(l.Context(), l.admin, &admin.UserSpec{Name: "member", Bucket: "team", Write: true})
	l.must(nil, err)
	l.wants(http.StatusOK, "root", "PUT", "/copies/a", nil)
	member := &admin.Client{Base: l.admin.Base, AccessKey: k.AccessKey, SecretKey: k.SecretKey}
	var shared *status.SharedQuota
	l.must(nil, admin.ListLimits.Call(l.Context(), member, status.LimitSubject{Bucket: "team"}, func(got *status.Limits) error {
		shared = got.Shared
		return nil
	}))
	if shared == nil || !maps.Equal(shared.Limits, map[string]int64{"size": 1 << 20}) ||
		!maps.Equal(shared.Used, map[string]int64{"size": 4}) {
		t.Errorf("got the shared quota %+v, want only 4 bytes of 1 MiB", shared)
	}
	for _, path := range []string{"/v1/limits", "/v1/limits?bucket=copies", "/v1/limits?account=root", "/v1/limits?bucket=team&account=root"} {
		if code := l.adminStatus([2]string{k.AccessKey, k.SecretKey}, path); code == http.StatusOK {
			t.Errorf("%s returns %d, want an error", path, code)
		}
	}
}
