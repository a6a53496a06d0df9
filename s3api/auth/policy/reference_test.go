package policy

import (
	"os"
	"strings"
	"testing"
)

// reference is AWS's Service Authorization Reference.
type reference struct {
	actions []string                   // s3:GetObject
	keys    []string                   // s3:prefix, s3:ExistingObjectTag/KEY
	with    map[string]map[string]bool // actions by condition key, in lower case and without the name of a tag
}

func readReference(t testing.TB) *reference {
	text, err := os.ReadFile("testdata/reference.tsv")
	if err != nil {
		t.Fatal(err)
	}
	r := &reference{with: map[string]map[string]bool{}}
	service, all := "", []string(nil)
	for line := range strings.Lines(string(text)) {
		part := strings.Split(strings.TrimSpace(line), "\t")
		if strings.HasPrefix(line, "#") {
			continue
		}
		if len(part) != 3 {
			t.Fatalf("the reference has the line %q, want three parts", line)
		}
		names := strings.Fields(part[2])
		if part[0] == "actions" {
			service, all = part[1], nil
			for _, name := range names {
				all = append(all, service+":"+name)
			}
			r.actions = append(r.actions, all...)
			continue
		}
		key := keyOf(part[0])
		if r.with[key] == nil {
			r.keys, r.with[key] = append(r.keys, part[0]), map[string]bool{}
		}
		for _, action := range all {
			r.with[key][strings.ToLower(action)] = part[1] == "but"
		}
		for _, name := range names {
			r.with[key][strings.ToLower(service+":"+name)] = part[1] == "of"
		}
	}
	return r
}

// keyOf returns a condition key without the name of a tag or of an encryption context.
func keyOf(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(name), "/")
	if strings.HasPrefix(name, "kms:encryptioncontext:") {
		return "kms:encryptioncontext:"
	}
	return name
}

func (r *reference) has(action, key string) bool { return r.with[keyOf(key)][strings.ToLower(action)] }

// more returns actions that have a condition key in cairn but not in the reference: one call to STS needs permission
// for several actions, by one statement of the trust policy. Listings of uploads can be limited to a prefix.
func more() map[string]string {
	const session = "sts:AssumeRole sts:AssumeRoleWithWebIdentity sts:AssumeRoleWithSAML sts:TagSession sts:SetSourceIdentity"
	return map[string]string{"s3:prefix": "s3:ListBucketMultipartUploads",
		"sts:ExternalId": "sts:TagSession sts:SetSourceIdentity", "sts:RoleSessionName": session,
		"sts:SourceIdentity": session, "sts:TransitiveTagKeys": session, "sts:DurationSeconds": session}
}

// ofResource reports whether a key describes the resource and so does not depend on the action.
func ofResource(key string) bool {
	for _, prefix := range strings.Fields("s3:ResourceAccount s3:BucketTag s3:AccessPoint s3:DataAccessPoint s3:AccessGrants iam:ResourceTag") {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// TestDecisionsMatchTheReferenceTable tests every action of S3, IAM, KMS and STS with every condition key, with and
// without a value from the client. A statement applies by the key only if AWS lists it for the action.
func TestDecisionsMatchTheReferenceTable(t *testing.T) {
	aws, more := readReference(t), more()
	type trial struct {
		key string
		id  map[string]*Identity // by the effect and condition of the only statement
	}
	var trials []trial
	for _, key := range aws.keys {
		name := strings.Replace(key, "KEY", "team", 1)
		if _, known := keyName(name, ofIdentity); !known || ofResource(key) {
			continue // a policy with this key is not stored, or the key depends on the resource
		}
		one := trial{key: key, id: map[string]*Identity{}}
		for what, statement := range map[string]string{
			"has it": `{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"` + name + `":"x"}}}`,
			"lacks":  `{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"Null":{"` + name + `":"true"}}}`,
			"denied": `{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"StringLike":{"` + name + `":"x"}}}`,
		} {
			one.id[what] = user("ann").with(identity(t, statement))
		}
		trials = append(trials, one)
	}
	sent := map[bool]Keys{true: asked(func(string) []string { return []string{"x"} }), false: asked(func(string) []string { return nil })}
	count := map[bool]int{}
	for i := range trials {
		c := &trials[i]
		for _, action := range aws.actions {
			has := aws.has(action, c.key) || strings.Contains(" "+more[c.key]+" ", " "+action+" ")
			count[has]++
			for there, keys := range sent {
				r := &Request{Action: action, Resource: "arn:aws:x:::y", Keys: keys}
				// As in previous cairn versions, a Deny still protects the objects that it protected.
				protects := strings.HasPrefix(c.key, "s3:ExistingObjectTag") && strings.HasPrefix(action, "s3:")
				for what, want := range map[string]bool{"has it": has && there, "lacks": !has || !there, "denied": !there || !has && !protects} {
					if got := Decide(c.id[what], "ann-id", nil, r); got.Allowed != want {
						t.Errorf("%s with %s, sent %t, by the statement %q: allowed %t", action, c.key, there, what, got.Allowed)
					}
				}
			}
		}
	}
	if len(aws.actions) < 400 || len(trials) < 80 || count[true] < 1000 || count[false] < 20000 {
		t.Errorf("%d actions, %d keys, %v", len(aws.actions), len(trials), count)
	}
}

// TestEveryActionIsKnown: Warnings returns nothing for the actions of AWS's reference, and reports a misspelled one.
func TestEveryActionIsKnown(t *testing.T) {
	aws := readReference(t)
	p := identity(t, `{"Effect":"Allow","Action":["`+strings.Join(aws.actions, `","`)+`","ec2:Nothing","cairn:GetStatus","s3:Get*","*"],"Resource":"*"}`)
	if doubts := p.Warnings(); len(doubts) > 0 {
		t.Errorf("got the warnings %v, want none for known actions", doubts)
	}
	p = identity(t, `{"Sid":"Keep","Effect":"Deny","Action":["s3:DeleteObjects","s3:DelteObject*","iam:CreateKey","s3:DeleteObject"],"Resource":"*"}`)
	if got := strings.Join(p.Named("policy p of user ann").Warnings(), "\n"); got != `statement Keep of policy p of user ann names the unknown action s3:DeleteObjects. The operation DeleteObjects needs s3:DeleteObject
statement Keep of policy p of user ann names the unknown action s3:DelteObject*
statement Keep of policy p of user ann names the unknown action iam:CreateKey` {
		t.Errorf("want a warning for each of the three unknown actions, got:\n%s", got)
	}
}

// Errors about policy documents contain the line and the cause.
func TestPolicyErrorsNameLineAndCause(t *testing.T) {
	const head = "{\n \"Version\": \"2012-10-17\",\n"
	for _, c := range []struct{ doc, want string }{
		{head + " // who may read\n \"Statement\": []}", "line 3: JSON has no comments: remove this one"},
		{head + " /* who may read */ \"Statement\": []}", "line 3: JSON has no comments"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\",\n  \"Action\": \"s3:GetObject\", # read\n \"Resource\": \"*\"}]}", "line 4: JSON has no comments"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\", \"Action\": \"s3:*\",\n \"Resource\": \"*\",\n }]}", "line 4: remove the comma before }"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\", \"Action\": [\"s3:*\",], \"Resource\": \"*\"}]}", "line 3: remove the comma before ]"},
		{head + " “Statement”: []}", `line 3: replace the typographic quotes (“) by straight ones (")`},
		{head + "\u00a0\"Statement\": []}", "line 3: replace the special space (U+00A0) by an ordinary one"},
		{head + " 'Statement': []}", "line 3: texts are in double quotes"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\"\n \"Action\": \"s3:*\"}]}", "line 4: a comma is missing before this"},
		{head + " \"Statement\": [{\"Effect\": \"Allow,\n \"Action\": \"s3:*\"}]}", "line 3: the text that begins here has no closing quote"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\"}]", "line 3: the document ends before it is complete"},
		{`{"Statement": [],}`, "character 17: remove the comma before }"},
		{head + " \"Statement\": []} {}", "line 3: something follows the document"},
		{head + " \"Version\": \"2012-10-17\"}", "line 3: Version stands twice"},
		{"policy.json", "aws-cli needs file:// before its name"},
		{"", "it is empty"},
		{"// mine\n{}", "JSON has no comments"},
		{head + " \"Statement\": [{\"Effect\": \"allow\"}]}", "Invalid effect: allow (line 3)"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\", \"Action\": [\n \"s3:GetObject\",\n \"s3GetObject\"\n ], \"Resource\": \"*\"}]}", "Policy has invalid action: s3GetObject (line 5)"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\", \"Action\": \"s3:*\",\n \"Resource\": \"photos/*\"}]}", "Policy has invalid resource: photos/* (line 4)"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\", \"Action\": \"s3:*\", \"Resource\": \"*\",\n \"Condition\": {\"StringEquals\":\n {\"s3:preffix\": \"a\"}}}]}", "s3:preffix (line 5)"},
		{head + " \"Statement\": [{\"Effect\": \"Allow\",\n \"Action\": \"s3:*\"}]}", "Missing required field Resource (line 3)"},
		{"{\n \"Version\": \"2020-01-01\"}", "2012-10-17 (line 2)"},
	} {
		_, err := ParseIdentity([]byte(c.doc))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s\n%v, want %q", c.doc, err, c.want)
		}
	}
	_, err := Parse([]byte("{\"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Resource\": \"arn:aws:s3:::photos/*\",\n \"Action\": \"s3:DeleteObjects\"}]}"), Bucket{Name: "photos"})
	if err == nil || err.Error() != "Policy has invalid action: s3:DeleteObjects. The operation DeleteObjects needs s3:DeleteObject (line 2)" {
		t.Error(err)
	}
	p := identity(t, "{\"Effect\": \"Allow\",\n\"Action\": \"s3:GetObject\", \"Resource\": \"*\", \"Condition\": {\"StringLike\": {\"s3:prefix\": \"a\"}}}")
	if err := p.Unsupported(); err == nil || !strings.HasSuffix(err.Error(), "have no condition key s3:prefix (line 1)") {
		t.Error(err)
	}
}
