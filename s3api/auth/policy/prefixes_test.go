package policy

import (
	"slices"
	"testing"
)

// The prefixes that a user can list are found in the conditions of all policies, with the values of
// variables.
func TestListedPrefixesAreFoundInAllPolicies(t *testing.T) {
	id := &Identity{Account: "owner", ARN: "arn:aws:iam::123456789012:user/ann", Name: "ann"}
	for _, doc := range []string{
		`{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Action":"s3:ListBucket","Resource":"*","Condition":{"StringLike":{"s3:prefix":["home/${aws:username}/*","client-01/*"]}}},
			{"Effect":"Deny","Action":"s3:ListBucket","Resource":"*","Condition":{"StringLike":{"s3:prefix":"secret/*"}}},
			{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}]}`,
		`{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Action":"s3:List*","Resource":"*","Condition":{"StringEquals":{"s3:prefix":["","a*b/","client-01/"]}}},
			{"Effect":"Allow","Action":"s3:*","Resource":"*","Condition":{"StringNotLike":{"s3:prefix":"other/*"}}}]}`,
	} {
		p, err := ParseIdentity([]byte(doc))
		if err != nil {
			t.Fatal(err)
		}
		id.Policies = append(id.Policies, p)
	}
	if got, want := id.ListedPrefixes("owner"), []string{"home/ann/", "client-01/", "a*b/"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if got := (*Identity)(nil).ListedPrefixes("owner"); got != nil {
		t.Errorf("the account itself: %q", got)
	}
}
