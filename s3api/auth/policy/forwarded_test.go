package policy

import (
	"strings"
	"testing"
)

func TestClaimsOnlyTakeAccessAway(t *testing.T) {
	const all = `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`
	allow := func(condition string) string {
		return strings.TrimSuffix(all, "}") + `,"Condition":{` + condition + `}}`
	}
	deny := func(condition string) string {
		return all + "," + strings.Replace(allow(condition), "Allow", "Deny", 1)
	}
	inside, outside := `"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}`, `"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}`
	for _, c := range []struct {
		statements, claims string
		want               Decision
	}{
		{allow(inside), "", Allow},
		{allow(inside), "10.1.1.1 http", Allow},
		{allow(inside), "10.1.1.1 192.0.2.1", None},
		{allow(inside), "unknown", None},
		{allow(outside), "192.0.2.1", None},
		{allow(inside) + "," + allow(outside), "192.0.2.1", Allow},
		{allow(`"NotIpAddress":{"aws:SourceIp":"192.0.2.0/24"}`), "unknown", None},
		{deny(outside), "10.1.1.1", Allow},
		{deny(outside), "192.0.2.1 10.1.1.1", Deny},
		{deny(outside), "unknown", Deny},
		{deny(inside), "192.0.2.1", Deny},
		{deny(`"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}`), "192.0.2.1", Deny},
		{deny(`"StringLike":{"aws:SourceIp":"192.*"}`), "192.0.2.1", Deny},
		{deny(`"Bool":{"aws:SecureTransport":"false"}`), "192.0.2.1 unknown", Allow},
		{deny(`"Bool":{"aws:SecureTransport":"false"}`), "http", Deny},
		{allow(`"Bool":{"aws:SecureTransport":"false"}`), "http", None},
		{deny(`"NumericLessThan":{"s3:TlsVersion":"1.3"}`), "http", Deny},
		{allow(`"NumericGreaterThan":{"s3:TlsVersion":"1.1"}`), "http", None},
		{all, "192.0.2.1 unknown http", Allow},
	} {
		sent := keys{"aws:sourceip": {"10.0.0.5"}, "aws:securetransport": {"true"}, "s3:tlsversion": {"1.2"}, ClaimsKey: strings.Fields(c.claims)}
		r := &Request{Action: "s3:GetObject", Bucket: "photos", Key: "a", Keys: sent}
		p := identity(t, c.statements)
		if v := Decide(user("ann").with(p), "ann-id", nil, r); v.Decided != c.want || v.Allowed != (c.want == Allow) {
			t.Errorf("%s with the claims %q: %+v, want %v", c.statements, c.claims, v, c.want)
		}
		if v := Decide(user("ann").with(identity(t, all)).within(p, nil), "ann-id", nil, r); v.Allowed != (c.want == Allow) {
			t.Errorf("the boundary %s with the claims %q: %+v, want %v", c.statements, c.claims, v, c.want)
		}
	}
}

func TestNoPolicyCanTestTheClaims(t *testing.T) {
	if _, known := keyName(ClaimsKey, ofIdentity); known {
		t.Error("a forged header could meet a condition")
	}
}
