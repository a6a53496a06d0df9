package policy

import (
	"fmt"
	"strings"
	"testing"
)

type keys map[string][]string

func (k keys) Condition(name string) []string { return k[name] }

func bucket() Bucket {
	return Bucket{Name: "photos", Principal: func(id string) bool { return id == "ann" || id == "bob" || strings.Contains(id, "111111111111") }}
}

// says returns the decision of a policy alone, for a bucket of another account.
func says(p *Policy, r *Request) (Decision, string) {
	v := Decide(nil, "owner", p, r)
	return v.Decided, v.By
}

func parse(t *testing.T, statements string) *Policy {
	t.Helper()
	p, err := Parse([]byte(`{"Version":"2012-10-17","Statement":[`+statements+`]}`), bucket())
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestDecide(t *testing.T) {
	read := `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/public/*"}`
	for _, c := range []struct {
		name, statements string
		r                Request
		want             Decision
	}{
		{"public read", read, Request{Action: "s3:GetObject", Bucket: "photos", Key: "public/a/b"}, Allow},
		{"another prefix", read, Request{Action: "s3:GetObject", Bucket: "photos", Key: "private"}, None},
		{"another action", read, Request{Action: "s3:PutObject", Bucket: "photos", Key: "public/a"}, None},
		{"another action that begins so", read, Request{Action: "s3:GetObjectVersion", Bucket: "photos", Key: "public/a"}, None},
		{"a bucket that begins so", read, Request{Action: "s3:GetObject", Bucket: "photos2", Key: "public/a"}, None},
		{"deny wins", read + `,{"Effect":"Deny","Principal":{"CanonicalUser":"bob"},"Action":"s3:*","Resource":"arn:aws:s3:::photos/*"}`,
			Request{Principal: "bob", Action: "s3:GetObject", Bucket: "photos", Key: "public/a"}, Deny},
		{"deny of another one", read + `,{"Effect":"Deny","Principal":{"CanonicalUser":"bob"},"Action":"s3:*","Resource":"arn:aws:s3:::photos/*"}`,
			Request{Principal: "ann", Action: "s3:GetObject", Bucket: "photos", Key: "public/a"}, Allow},
		{"NotPrincipal", `{"Effect":"Deny","NotPrincipal":{"AWS":"ann"},"Action":"s3:*","Resource":["arn:aws:s3:::photos","arn:aws:s3:::photos/*"]}`,
			Request{Action: "s3:ListBucket", Bucket: "photos"}, Deny},
		{"NotAction", `{"Effect":"Allow","Principal":{"AWS":["ann"]},"NotAction":"s3:Delete*","Resource":"arn:aws:s3:::photos/*"}`,
			Request{Principal: "ann", Action: "s3:DeleteObjectVersion", Bucket: "photos", Key: "k"}, None},
		{"NotResource", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","NotResource":"arn:aws:s3:::photos/secret/*"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "secret/k"}, None},
		{"one character", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/?.jpg"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "ü.jpg"}, Allow},
		{"a variable", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/${aws:username}/*"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "ann/x", Keys: keys{"aws:username": {"ann"}}}, Allow},
		{"a star in a variable's value", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/${aws:username}/*"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "ann/x", Keys: keys{"aws:username": {"*"}}}, None},
		{"a variable without a value", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/${aws:username}*"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "x"}, None},
		{"a variable's default", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/${aws:username, 'all'}"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "all"}, Allow},
		{"a star that was meant", `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/${*}"}`,
			Request{Action: "s3:GetObject", Bucket: "photos", Key: "x"}, None},
	} {
		if got, by := says(parse(t, c.statements), &c.r); got != c.want || strings.HasPrefix(by, "statement ") != (got != None) {
			t.Errorf("%s: %s by %q, want %s", c.name, got, by, c.want)
		}
	}
}

// A client chooses the values of its tags, and "NaN" must not pass for a number within a limit.
func TestNaNIsNoNumberInARequest(t *testing.T) {
	r := Request{Action: "s3:PutObject", Bucket: "photos", Key: "a", Keys: keys{"s3:requestobjecttag/level": {"NaN"}}}
	for _, comparison := range []string{"Equals", "NotEquals", "LessThan", "LessThanEquals", "GreaterThan", "GreaterThanEquals"} {
		for effect, want := range map[string]Decision{"Allow": None, "Deny": Deny} {
			p := parse(t, `{"Effect":"`+effect+`","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::photos/*",
				"Condition":{"Numeric`+comparison+`":{"s3:RequestObjectTag/level":3}}}`)
			if got, _ := says(p, &r); got != want {
				t.Errorf("%s with Numeric%s: got %s, want %s", effect, comparison, got, want)
			}
		}
	}
}

func TestNaNInAPolicyAllowsNothing(t *testing.T) {
	r := Request{Action: "s3:PutObject", Bucket: "photos", Key: "a", Keys: keys{"s3:requestobjecttag/level": {"3"}}}
	for _, comparison := range []string{"Equals", "LessThan", "LessThanEquals", "GreaterThan", "GreaterThanEquals"} {
		p := parse(t, `{"Effect":"Allow","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::photos/*",
			"Condition":{"Numeric`+comparison+`":{"s3:RequestObjectTag/level":"NaN"}}}`)
		if got, _ := says(p, &r); got != None {
			t.Errorf("Numeric%s: got %s, want %s", comparison, got, None)
		}
	}
}

func TestConditions(t *testing.T) {
	at := keys{"aws:sourceip": {"203.0.113.7"}, "aws:securetransport": {"false"}, "aws:currenttime": {"2026-12-21T10:00:00Z"}, "s3:max-keys": {"10"}, "s3:prefix": {"a/*"},
		"s3:requestobjecttagkeys": {"Team", "Cost"}, "s3:existingobjecttag/Team": {"blue"}, "aws:useragent": {"Mozilla/5.0"}, "s3:versionid": {"no number"}}
	for condition, want := range map[string]bool{
		`{"IpAddress":{"aws:SourceIp":"203.0.113.0/24"}}`:                                                                true,
		`{"IpAddress":{"aws:SourceIp":["10.0.0.0/8","203.0.113.7"]}}`:                                                    true,
		`{"NotIpAddress":{"aws:SourceIp":"203.0.113.0/24"}}`:                                                             false,
		`{"Bool":{"aws:SecureTransport":"true"}}`:                                                                        false,
		`{"Bool":{"aws:SecureTransport":false}}`:                                                                         true,
		`{"DateGreaterThan":{"aws:CurrentTime":"2026-01-01T00:00:00Z"},"DateLessThan":{"aws:CurrentTime":"2027-01-01"}}`: true,
		`{"DateLessThan":{"aws:CurrentTime":"2026-12-21T10:00:00Z"}}`:                                                    false,
		`{"NumericLessThanEquals":{"s3:max-keys":10}}`:                                                                   true,
		`{"NumericLessThan":{"s3:max-keys":"10"}}`:                                                                       false,
		`{"StringEquals":{"s3:prefix":"a/*"}}`:                                                                           true,
		`{"StringEquals":{"s3:prefix":"a/?"}}`:                                                                           false,
		`{"StringLike":{"s3:prefix":"a/*"}}`:                                                                             true,
		`{"StringNotLike":{"s3:prefix":["b/*","c/*"]}}`:                                                                  true,
		`{"StringNotEquals":{"s3:prefix":["b","a/*"]}}`:                                                                  false,
		`{"StringEqualsIgnoreCase":{"s3:ExistingObjectTag/Team":"BLUE"}}`:                                                true,
		`{"StringEquals":{"s3:ExistingObjectTag/team":"blue"}}`:                                                          false,
		`{"StringEquals":{"s3:delimiter":"/"}}`:                                                                          false,
		`{"StringEqualsIfExists":{"s3:delimiter":"/"}}`:                                                                  true,
		`{"StringNotEquals":{"s3:delimiter":"/"}}`:                                                                       true,
		`{"Null":{"s3:delimiter":"true","s3:prefix":"false"}}`:                                                           true,
		`{"Null":{"s3:prefix":true}}`:                                                                                    false,
		`{"StringNotEquals":{"aws:SourceVpce":"vpce-1"}}`:                                                                true,
		`{"ForAllValues:StringEquals":{"s3:RequestObjectTagKeys":["Team","Cost","Owner"]}}`:                              true,
		`{"ForAllValues:StringEquals":{"s3:RequestObjectTagKeys":["Team"]}}`:                                             false,
		`{"ForAnyValue:StringEquals":{"s3:RequestObjectTagKeys":["Team"]}}`:                                              true,
		`{"ForAnyValue:StringNotEquals":{"s3:RequestObjectTagKeys":["Team"]}}`:                                           true,
		`{"ForAllValues:StringNotEquals":{"s3:RequestObjectTagKeys":["Team"]}}`:                                          false,
		`{"ForAllValues:StringEquals":{"s3:delimiter":"/"}}`:                                                             true,
		`{"ForAnyValue:StringEquals":{"s3:delimiter":"/"}}`:                                                              false,
		`{"NumericEquals":{"s3:VersionId":"1"}}`:                                                                         false,
		`{"NumericNotEquals":{"s3:VersionId":"1"}}`:                                                                      false,
	} {
		for effect, decision := range map[string]Decision{"Allow": Allow, "Deny": Deny} {
			r := Request{Action: "s3:ListBucket", Bucket: "photos", Keys: at}
			for key, action := range map[string]string{"s3:ExistingObjectTag": "s3:GetObject", "s3:RequestObjectTagKeys": "s3:PutObject", "s3:VersionId": "s3:GetObjectVersion"} {
				if strings.Contains(condition, key) {
					r.Action, r.Key = action, "a"
				}
			}
			p := parse(t, `{"Effect":"`+effect+`","Principal":"*","Action":"`+r.Action+`","Resource":["arn:aws:s3:::photos","arn:aws:s3:::photos/*"],"Condition":`+condition+`}`)
			got, _ := says(p, &r)
			holds := want || effect == "Deny" && strings.Contains(condition, "s3:VersionId") // invalid values are denied
			if (got == decision) != holds || got != decision && got != None {
				t.Errorf("%s with %s: %s", effect, condition, got)
			}
		}
	}
}

func TestRefused(t *testing.T) {
	fine := map[string]string{"Effect": `"Allow"`, "Principal": `"*"`, "Action": `"s3:GetObject"`, "Resource": `"arn:aws:s3:::photos/*"`}
	doc := func(change, to string) string {
		var fields []string
		for _, name := range []string{"Effect", "Principal", "Action", "Resource"} {
			if name != change {
				fields = append(fields, fmt.Sprintf("%q:%s", name, fine[name]))
			}
		}
		if to != "" {
			fields = append(fields, to)
		}
		return `{"Version":"2012-10-17","Statement":{` + strings.Join(fields, ",") + `}}`
	}
	if _, err := Parse([]byte("\xef\xbb\xbf \r\n"+doc("", "")+"\r\n"), bucket()); err != nil {
		t.Error(err)
	}
	for _, c := range [][2]string{
		{"", "first byte"}, {"[]", "first byte"}, {"{", "invalid Json"}, {"{}", "Statement"}, {`{"Statement":[]}`, "Statement"}, {doc("", "") + "x", "invalid Json"},
		{`{"Version":"2020-01-01","Statement":{}}`, "version"}, {`{"Statement":{},"Statement":{}}`, "twice"}, {`{"Statements":{}}`, "Unknown field"},
		{doc("Effect", ""), "Effect"}, {doc("Principal", ""), "Principal"}, {doc("Action", ""), "Action"}, {doc("Resource", ""), "Resource"},
		{doc("Effect", `"Effect":"allow"`), "effect"}, {doc("", `"Colour":"red"`), "Unknown field"}, {doc("", `"NotAction":"s3:PutObject"`), "either"},
		{doc("Principal", `"Principal":{"AWS":"nobody"}`), "principal"}, {doc("Principal", `"Principal":{}`), "principal"}, {doc("Principal", `"Principal":{"Federated":"x"}`), "principal"},
		{doc("Action", `"Action":"s3:Frobnicate"`), "action"}, {doc("Action", `"Action":"ec2:*"`), "action"}, {doc("Action", `"Action":[]`), "action"},
		{doc("Resource", `"Resource":"arn:aws:s3:::other/*"`), "resource"}, {doc("Resource", `"Resource":"photos/*"`), "resource"}, {doc("Resource", `"Resource":"arn:aws:s3:::photos"`), "does not apply"},
		{doc("", `"Condition":{"StringEqual":{"s3:prefix":"x"}}`), "Condition type"}, {doc("", `"Condition":{"StringEquals":{"s3:colour":"x"}}`), "condition key"},
		{doc("", `"Condition":{"NumericEquals":{"s3:max-keys":"many"}}`), "Invalid value"}, {doc("", `"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/99"}}`), "Invalid value"},
		{doc("", `"Condition":{"StringEquals":{"s3:prefix":"${nothing}"}}`), "Invalid value"}, {doc("", `"Condition":{"StringEquals":{"s3:prefix":[]}}`), "without values"},
		{doc("Resource", `"Resource":"arn:aws:s3:::photos/\u0001"`), "control characters"},
		{`{"Statement":` + strings.Repeat("[", 100000), "size"}, {`{"Statement":` + strings.Repeat("[", 1000), "invalid Json"},
	} {
		p, err := Parse([]byte(c[0]), bucket())
		if err == nil || p != nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.200s: %v, want %q", c[0], err, c[1])
		}
	}
}

func TestPublic(t *testing.T) {
	allow := func(rest string) string {
		return `{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*",` + rest + `}`
	}
	for statement, want := range map[string]bool{
		allow(`"Principal":"*"`):              true,
		allow(`"Principal":{"AWS":"*"}`):      true,
		allow(`"Principal":{"AWS":"ann"}`):    false,
		allow(`"NotPrincipal":{"AWS":"ann"}`): true,
		allow(`"Principal":"*","Condition":{"IpAddress":{"aws:SourceIp":"10.1.0.0/16"}}`):              false,
		allow(`"Principal":"*","Condition":{"IpAddress":{"aws:SourceIp":"0.0.0.0/1"}}`):                true,
		allow(`"Principal":"*","Condition":{"NotIpAddress":{"aws:SourceIp":"10.1.0.0/16"}}`):           true,
		allow(`"Principal":"*","Condition":{"StringEquals":{"aws:SourceVpc":"vpc-91237329"}}`):         false,
		allow(`"Principal":"*","Condition":{"StringLike":{"aws:SourceVpc":"vpc-*"}}`):                  true,
		allow(`"Principal":"*","Condition":{"StringLike":{"aws:Referer":"https://example.com/*"}}`):    true,
		`{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}`: false,
	} {
		if got := parse(t, statement).Public(); got != want {
			t.Errorf("%s: %t", statement, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"Version":"2012-10-17","Statement":[{"Sid":"1","Effect":"Allow","Principal":{"AWS":"*"},"Action":["s3:*"],"Resource":"arn:aws:s3:::photos/${aws:username}/*","Condition":{"StringLike":{"s3:prefix":"a*"}}}]}`))
	f.Add([]byte(`{"Statement":{"Effect":"Deny","NotPrincipal":"*","NotAction":"s3:GetObject","NotResource":"*","Condition":{"Null":{"s3:prefix":true}}}}`))
	f.Add([]byte(`{"Statement":{"Effect":"Allow","Principal":{"AWS":["111111111111","arn:aws:sts::111111111111:assumed-role/r/s"]},"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}}`))
	fuzz(f, func(doc []byte) (*Policy, error) { return Parse(doc, bucket()) })
}

func FuzzParseIdentity(f *testing.F) {
	f.Add([]byte(`{"Version":"2012-10-17","Statement":[{"Sid":"Own","Effect":"Allow","Action":["iam:*","s3:*"],"Resource":["arn:aws:iam::*:user/${aws:username}","arn:aws:s3:::${aws:PrincipalTag/team}/*"]}]}`))
	f.Add([]byte(`{"Statement":{"Effect":"Deny","NotAction":"*","NotResource":"arn:aws:s3","Condition":{"DateLessThan":{"aws:TokenIssueTime":"2026-12-21"},"StringLike":{"dex.example.com/dex:sub":"*"}}}}`))
	fuzz(f, ParseIdentity)
}

func FuzzParseTrust(f *testing.F) {
	f.Add([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111111111111:root"},"Action":"sts:AssumeRole","Condition":{"StringEquals":{"sts:ExternalId":"x"}}}}`))
	f.Add([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"Federated":"arn:aws:iam::111111111111:oidc-provider/dex.example.com/dex","Service":"ec2.amazonaws.com"},"Action":["sts:AssumeRoleWithWebIdentity","sts:TagSession"]}}`))
	fuzz(f, ParseTrust)
}

// fuzz parses documents and evaluates them: every input must have a result.
func fuzz(f *testing.F, parse func([]byte) (*Policy, error)) {
	ann := user("ann")
	ann.Tags = []Tag{{"team", "blue"}}
	f.Fuzz(func(t *testing.T, doc []byte) {
		p, err := parse(doc)
		if (p == nil) == (err == nil) {
			t.Fatal(p, err)
		}
		if p == nil {
			return
		}
		p.Public()
		r := &Request{Principal: "ann", Action: "s3:GetObject", Bucket: "photos", Key: "a/b", Keys: keys{"s3:prefix": {"a", "1"}, "aws:username": {"ann"}}}
		for _, id := range []*Identity{nil, ann.with(p), ann} {
			if v := Decide(id, "ann", p, r); v.By == "" || v.Allowed != (v.Decided == Allow) {
				t.Fatal(v)
			}
		}
	})
}

// twenty returns requests that the last of twenty statements allows: by a bucket policy, by a user's own policy, with
// variables, and by both kinds.
func twenty(t testing.TB) (r *Request, all []decision) {
	t.Helper()
	statements := func(principal, resource string) []byte {
		var list []string
		for i := range 20 {
			list = append(list, fmt.Sprintf(`{"Effect":"Allow",%s"Action":["s3:GetObject","s3:GetObjectVersion"],"Resource":"arn:aws:s3:::photos/`+resource+`/*","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}`, principal, i))
		}
		return []byte(`{"Version":"2012-10-17","Statement":[` + strings.Join(list, ",") + `]}`)
	}
	ofBucket, err := Parse(statements(`"Principal":"*",`, "team-%d"), bucket())
	if err != nil {
		t.Fatal(err)
	}
	ofUser, err := ParseIdentity(statements("", "team-%d"))
	if err != nil {
		t.Fatal(err)
	}
	variables, err := ParseIdentity(statements("", "${aws:PrincipalTag/team}-%d"))
	if err != nil {
		t.Fatal(err)
	}
	ann := user("ann")
	ann.Tags = []Tag{{"team", "team"}}
	r = &Request{Principal: "ann-id", Action: "s3:GetObject", Bucket: "photos", Key: "team-19/2026/12/21/picture.jpg", Keys: keys{"aws:sourceip": {"10.1.2.3"}}}
	return r, []decision{{"bucket", nil, ofBucket}, {"user", ann.with(ofUser), nil}, {"variables", ann.with(variables), nil}, {"both", ann.with(ofUser), ofBucket}}
}

type decision struct {
	name     string
	id       *Identity
	resource *Policy
}

func TestDecideAllocatesNothing(t *testing.T) {
	r, all := twenty(t)
	for _, c := range all {
		if n := testing.AllocsPerRun(100, func() { Decide(c.id, "ann-id", c.resource, r) }); n != 0 {
			t.Errorf("%s: %v allocations", c.name, n)
		}
	}
}

func BenchmarkDecide(b *testing.B) {
	r, all := twenty(b)
	for _, c := range all {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if v := Decide(c.id, "ann-id", c.resource, r); !v.Allowed {
					b.Fatal(v)
				}
			}
		})
	}
}
