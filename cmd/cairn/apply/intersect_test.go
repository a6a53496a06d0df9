package apply

import (
	"testing"

	"cairn/test/testkit"
)

func TestIntersectionHasOnlyWhatBothPoliciesAllow(t *testing.T) {
	parse := func(fields string) object {
		if fields == "" {
			return nil
		}
		doc, err := parsePolicy(`{"Statement":{"Effect":"Allow",` + fields + `}}`)
		testkit.Must(t, err)
		return doc
	}
	for _, c := range [][3]string{
		{`"Action":"s3:Get*","Resource":"*"`, `"Action":"*","Resource":"arn:aws:s3:::a"`, `"Action":"s3:Get*","Resource":"arn:aws:s3:::a"`},
		{`"Principal":{"AWS":["a","b"]}`, `"Principal":{"AWS":["b","c"]}`, `"Principal":{"AWS":"b"}`},
		{`"NotPrincipal":{"AWS":["a","b"]}`, `"NotPrincipal":{"AWS":["b","c"]}`},
		{`"NotAction":"s3:*"`, `"NotAction":"s3:Get*"`},
		{`"NotAction":"s3:*"`, `"Action":"s3:*"`},
		{`"Action":"s3:*"`, `"Action":"s3:ReplicateObject"`},
		{`"Action":"*"`, `"Action":"*","Condition":{"Bool":{"aws:SecureTransport":true}}`},
	} {
		for i := range 2 {
			if got, want := compactJSON(intersectPolicies(parse(c[i]), parse(c[1-i]), 1000)), compactJSON(parse(c[2])); got != want {
				t.Errorf("%s and %s give %s, want %s", c[i], c[1-i], got, want)
			}
		}
	}
}
