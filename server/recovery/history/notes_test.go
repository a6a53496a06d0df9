package history

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/test/testkit"
)

func TestPublicPolicyIsNamedIfOnlyNoncurrentVersionsReturn(t *testing.T) {
	const doc = `{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject*","Resource":"arn:aws:s3:::photos/*"}]}`
	public, err := policy.Parse([]byte(doc), policy.Bucket{Name: "photos"})
	testkit.Must(t, err)
	s, marker := &selection{bucket: &metapb.SysBucket{}, reverter: &objects.Reverter{}}, &metapb.ObjectRow{DeleteMarker: true}
	s.reverter.Bucket.Policy, s.shared = public, func(string) bool { return false }
	k := &keyState{oldest: &metapb.ObjectRow{}, then: marker, before: marker, now: marker, method: moveRows, showsOlder: true}
	if s.describe(k); k.notes&notePublicPolicy == 0 {
		t.Errorf("got the notes %b, want notePublicPolicy", k.notes)
	}
}
