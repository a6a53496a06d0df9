package objects

import (
	"maps"
	"testing"

	"cairn/s3api/auth/policy"
)

func TestKeptPolicy(t *testing.T) {
	const arn = "arn:aws:iam::111111111111:user/ann"
	doc := []byte(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"` + arn + `"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}}`)
	ann := &policy.Identity{Account: "ann-id", Number: "111111111111", ARN: arn, UserID: "AIDA1", Type: "User"}
	for _, c := range []struct {
		ids  map[string]string
		want policy.Decision
	}{{nil, policy.Allow}, {map[string]string{arn: "AIDA1"}, policy.Allow}, {map[string]string{arn: "AIDA0"}, policy.None}} {
		kept, err := KeptPolicy(doc, c.ids)
		if text, ids := PolicyParts(kept); err != nil || text != string(doc) || !maps.Equal(ids, c.ids) {
			t.Fatalf("%s, %v", kept, err)
		}
		get := &policy.Request{Principal: "ann-id", Action: "s3:GetObject", Bucket: "photos", Key: "a"}
		if v := policy.Decide(ann, "ann-id", compilePolicy("photos", kept), get); v.Decided != c.want {
			t.Errorf("%v: %+v", c.ids, v)
		}
		if len(c.ids) > 0 {
			if v := policy.Decide(ann, "ann-id", compilePolicy("photos", kept[:len(kept)-1]), get); v.Decided != policy.Deny {
				t.Errorf("what can't be read: %+v", v)
			}
		}
	}
}
