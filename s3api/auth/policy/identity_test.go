package policy

import (
	"strings"
	"testing"
)

// In these tests, the account ann-id has the number 111111111111. bob-id is another account.
const annNumber = "111111111111"

// user returns a user of ann's account, without policies.
func user(name string) *Identity {
	return &Identity{Account: "ann-id", Number: annNumber, ARN: "arn:aws:iam::" + annNumber + ":user/" + name, UserID: "AIDA" + name, Name: name, Type: "User"}
}

// session returns a session of a role in ann's account.
func session() *Identity {
	return &Identity{Account: "ann-id", Number: annNumber, ARN: "arn:aws:sts::" + annNumber + ":assumed-role/deploy/s1", RoleARN: "arn:aws:iam::" + annNumber + ":role/ci/deploy",
		UserID: "AROA1:s1", Type: "AssumedRole"}
}

// with returns a copy of the identity with its own policies.
func (id *Identity) with(policies ...*Policy) *Identity {
	other := *id
	other.Policies = policies
	return &other
}

// within returns a copy of the identity with a boundary and a session policy; nil: none.
func (id *Identity) within(boundary, session *Policy) *Identity {
	other := *id
	if other.Boundary = boundary; session != nil {
		other.Session = []*Policy{session}
	}
	return &other
}

func identity(t *testing.T, statements string) *Policy {
	t.Helper()
	p, err := ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":[` + statements + `]}`))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestOrder checks AWS's order of evaluation: how a policy names the caller, and which other policies must allow the
// request.
func TestOrder(t *testing.T) {
	to := func(principal string) *Policy {
		return parse(t, `{"Effect":"Allow","Principal":`+principal+`,"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}`)
	}
	get := identity(t, `{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}`)
	put := identity(t, `{"Effect":"Allow","Action":"s3:PutObject","Resource":"*"}`)
	forbid := identity(t, `{"Effect":"Deny","Action":"*","Resource":"*"}`)
	ann, role := user("ann"), session()
	root := &Identity{Account: "ann-id", Number: annNumber, ARN: "arn:aws:iam::" + annNumber + ":root", Root: true}
	everybody, account, byNumber := to(`"*"`), to(`{"AWS":"arn:aws:iam::111111111111:root"}`), to(`{"AWS":"111111111111"}`)
	byName, bySession, byRole := to(`{"AWS":"`+ann.ARN+`"}`), to(`{"AWS":"`+role.ARN+`"}`), to(`{"AWS":"`+role.RoleARN+`"}`)
	closed := parse(t, `{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::photos/*"}`)
	for _, c := range []struct {
		name     string
		id       *Identity
		owner    string
		resource *Policy
		want     Decision
	}{
		{"nothing allows", ann, "ann-id", nil, None},
		{"the own policy allows", ann.with(put, get), "ann-id", nil, Allow},
		{"another policy denies", ann.with(get, forbid), "ann-id", nil, Deny},
		{"the boundary does not allow", ann.with(get).within(put, nil), "ann-id", nil, None},
		{"a boundary gives nothing", ann.within(get, nil), "ann-id", nil, None},
		{"within the boundary", ann.with(get).within(get, nil), "ann-id", nil, Allow},
		{"the boundary denies", ann.with(get).within(forbid, nil), "ann-id", everybody, Deny},
		{"the session was limited to something else", role.with(get).within(nil, put), "ann-id", nil, None},
		{"the session was limited to it", role.with(get).within(nil, get), "ann-id", nil, Allow},
		{"a session gives nothing", role.within(nil, get), "ann-id", nil, None},

		{"everybody", ann, "ann-id", everybody, Allow},
		{"everybody, whatever the boundary", ann.within(put, put), "ann-id", everybody, Allow},
		{"the user", ann.within(put, nil), "ann-id", byName, Allow},
		{"another user", user("eve"), "ann-id", byName, None},
		{"the session, whatever it was limited to", role.within(put, put), "ann-id", bySession, Allow},
		{"the role", role, "ann-id", byRole, Allow},
		{"the role, but not its boundary", role.within(put, nil), "ann-id", byRole, None},
		{"the role, but not the session's policy", role.within(get, put), "ann-id", byRole, None},
		{"the role and both", role.within(get, get), "ann-id", byRole, Allow},
		{"the account alone", ann, "ann-id", account, None},
		{"the account and the own policy", ann.with(get), "ann-id", byNumber, Allow},
		{"the bucket's policy denies", ann.with(get), "ann-id", closed, Deny},

		{"another account's, only the own policy", ann.with(get), "bob-id", nil, None},
		{"another account's, only its policy", ann, "bob-id", byName, None},
		{"another account's, both", ann.with(get), "bob-id", byName, Allow},
		{"another account's, both by the account", ann.with(get), "bob-id", account, Allow},
		{"another account's, not within the boundary", ann.with(get).within(put, nil), "bob-id", everybody, None},
		{"another account's, not within the session", role.with(get).within(nil, put), "bob-id", bySession, None},
		{"another account's, to others", ann.with(get), "bob-id", byRole, None},

		{"the account itself", root, "ann-id", nil, Allow},
		{"the account itself, but a Deny", root, "ann-id", closed, Deny},
		{"the account itself elsewhere", root, "bob-id", nil, None},
		{"the account itself elsewhere, where it is named", root, "bob-id", account, Allow},
		{"nobody", &Identity{}, "ann-id", nil, None},
		{"nobody, as everybody", &Identity{}, "ann-id", everybody, Allow},
		{"nobody, where the account is named", &Identity{}, "ann-id", account, None},
		{"a damaged bucket policy", root, "ann-id", Broken(), Deny},
		{"a damaged own policy", ann.with(get, Broken()), "ann-id", everybody, Deny},
		{"a damaged boundary", ann.with(get).within(Broken(), nil), "ann-id", everybody, Deny},
	} {
		v := Decide(c.id, c.owner, c.resource, &Request{Action: "s3:GetObject", Bucket: "photos", Key: "a.jpg"})
		if v.Decided != c.want || v.Allowed != (c.want == Allow) || v.By == "" {
			t.Errorf("%s: %+v, want %s", c.name, v, c.want)
		}
	}
}

// TestGranted: if an ACL grants access to an account, its users also need their own policies.
func TestGranted(t *testing.T) {
	get := identity(t, `{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`)
	for _, c := range []struct {
		name string
		id   *Identity
		who  string
		want bool
	}{
		{"the account", nil, "ann-id", true}, {"nobody", nil, "", true}, {"a user", user("ann"), "", false}, {"a user who may", user("ann").with(get), "", true},
		{"a user who may, but not within the boundary", user("ann").with(get).within(new(Policy), nil), "", false},
	} {
		r := &Request{Principal: c.who, Action: "s3:GetObject", Bucket: "photos", Key: "a", Granted: true}
		if v := Decide(c.id, "bob-id", nil, r); v.Allowed != c.want || v.OfResource {
			t.Errorf("%s: %+v", c.name, v)
		}
		if r.Granted = false; Decide(c.id, "bob-id", nil, r).Allowed {
			t.Errorf("%s is let in without an ACL", c.name)
		}
	}
}

// TestTrust: a role can be assumed only by callers that its trust policy allows.
func TestTrust(t *testing.T) {
	assume := identity(t, `{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"arn:aws:iam::111111111111:role/*"}`)
	trust := func(principal, condition string) *Policy {
		p, err := ParseTrust([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":` + principal + `,"Action":["sts:AssumeRole","sts:AssumeRoleWithWebIdentity"]` + condition + `}}`))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	ann := user("ann")
	token := &Identity{Context: map[string][]string{"aws:federatedprovider": {"arn:aws:iam::111111111111:oidc-provider/dex"}, "dex:sub": {"repo:x"}}}
	provider := `{"Federated":"arn:aws:iam::111111111111:oidc-provider/dex"}`
	for _, c := range []struct {
		name  string
		id    *Identity
		trust *Policy
		want  bool
	}{
		{"the user is named", ann, trust(`{"AWS":"`+ann.ARN+`"}`, ""), true},
		{"the account is named", ann, trust(`{"AWS":"111111111111"}`, ""), false},
		{"the account is named and the user may", ann.with(assume), trust(`{"AWS":"111111111111"}`, ""), true},
		{"only the user's policy allows", ann.with(assume), trust(`{"AWS":"222222222222"}`, ""), false},
		{"the account itself", nil, trust(`{"AWS":"222222222222"}`, ""), false},
		{"the account itself is named", nil, trust(`{"AWS":"ann-id"}`, ""), true},
		{"the wrong external id", ann, trust(`{"AWS":"`+ann.ARN+`"}`, `,"Condition":{"StringEquals":{"sts:ExternalId":"y"}}`), false},
		{"the right external id", ann, trust(`{"AWS":"`+ann.ARN+`"}`, `,"Condition":{"StringEquals":{"sts:ExternalId":"x"}}`), true},
		{"a provider's token", token, trust(provider, `,"Condition":{"StringLike":{"dex:sub":"repo:*"}}`), true},
		{"a provider's token of somebody else", token, trust(provider, `,"Condition":{"StringLike":{"dex:sub":"other:*"}}`), false},
		{"another provider's token", token, trust(`{"Federated":"arn:aws:iam::111111111111:oidc-provider/other"}`, ""), false},
		{"a user is no provider", ann.with(assume), trust(provider, ""), false},
	} {
		r := &Request{Principal: "ann-id", Action: "sts:AssumeRole", Resource: "arn:aws:iam::111111111111:role/deploy", Keys: keys{"sts:externalid": {"x"}}}
		if v := Decide(c.id, "ann-id", c.trust, r); v.Allowed != c.want {
			t.Errorf("%s: %+v", c.name, v)
		}
	}
}

// TestNotPrincipal: a Deny excludes only callers of which all names are listed.
func TestNotPrincipal(t *testing.T) {
	get := identity(t, `{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`)
	ann, role := user("ann").with(get), session().with(get)
	but := func(ids string) *Policy {
		return parse(t, `{"Effect":"Deny","NotPrincipal":{"AWS":[`+ids+`]},"Action":"s3:*","Resource":"arn:aws:s3:::photos/*"}`)
	}
	account := `"arn:aws:iam::111111111111:root"`
	for _, c := range []struct {
		name string
		id   *Identity
		ids  string
		want bool
	}{
		{"user and account", ann, account + `,"` + ann.ARN + `"`, true},
		{"the account alone", ann, account, false},
		{"the user alone", ann, `"` + ann.ARN + `"`, false},
		{"with a boundary", ann.within(get, nil), account + `,"` + ann.ARN + `"`, false},
		{"session, role and account", role, account + `,"` + role.ARN + `","` + role.RoleARN + `"`, true},
		{"not the role", role, account + `,"` + role.ARN + `"`, false},
		{"the account itself", nil, account, true},
	} {
		if v := Decide(c.id, "ann-id", but(c.ids), &Request{Principal: annNumber, Action: "s3:GetObject", Bucket: "photos", Key: "a"}); c.id != nil && v.Allowed != c.want || c.id == nil && v.Decided == Deny {
			t.Errorf("%s: %+v", c.name, v)
		}
	}
}

// TestIdentityKeys checks the condition keys and variables that describe the caller.
func TestIdentityKeys(t *testing.T) {
	ann := user("ann")
	ann.Tags = []Tag{{"Team", "red"}, {"team", "blue"}, {"empty", ""}}
	ann.Context = map[string][]string{"aws:multifactorauthpresent": {"true"}, "aws:tokenissuetime": {"2026-12-21T10:00:00Z"}, "dex.example.com/dex:sub": {"ann"}}
	for condition, want := range map[string]bool{
		`{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/a*"}}`:                      true,
		`{"ArnEquals":{"aws:PrincipalArn":"arn:aws:iam::*:user/b*"}}`:                    false,
		`{"StringEquals":{"aws:PrincipalTag/TEAM":"blue"}}`:                              true,
		`{"StringEquals":{"aws:PrincipalTag/team":"red"}}`:                               false,
		`{"StringEquals":{"aws:PrincipalTag/empty":""}}`:                                 true,
		`{"Null":{"aws:PrincipalTag/other":true}}`:                                       true,
		`{"StringEquals":{"aws:PrincipalAccount":"111111111111"}}`:                       true,
		`{"StringEquals":{"aws:PrincipalType":"User"}}`:                                  true,
		`{"StringEquals":{"aws:userid":"AIDAann","aws:username":"ann"}}`:                 true,
		`{"StringEquals":{"aws:ResourceAccount":"` + AccountNumber("ann-id") + `"}}`:     true,
		`{"StringNotEquals":{"s3:ResourceAccount":"` + AccountNumber("ann-id") + `"}}`:   false,
		`{"Bool":{"aws:MultiFactorAuthPresent":"true"}}`:                                 true,
		`{"DateGreaterThan":{"aws:TokenIssueTime":"2026-12-21T11:00:00Z"}}`:              false,
		`{"DateLessThan":{"aws:TokenIssueTime":"2026-12-21T11:00:00Z"}}`:                 true,
		`{"StringEquals":{"dex.example.com/dex:sub":"ann"}}`:                             true,
		`{"StringEquals":{"ec2:ResourceTag/x":"y"}}`:                                     false,
		`{"StringEquals":{"s3:prefix":"home/${aws:username}/${aws:PrincipalTag/team}"}}`: true,
		`{"StringEquals":{"s3:prefix":"home/${aws:userid}"}}`:                            false,
	} {
		p := identity(t, `{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos","Condition":`+condition+`}`)
		r := &Request{Action: "s3:ListBucket", Bucket: "photos", Keys: keys{"s3:prefix": {"home/ann/blue"}, "aws:username": {"somebody else"}, "aws:userid": {"x"}}}
		if v := Decide(ann.with(p), "ann-id", nil, r); v.Allowed != want {
			t.Errorf("%s: %+v", condition, v)
		}
	}
	own := identity(t, `{"Effect":"Allow","Action":["s3:*","iam:*"],"Resource":["arn:aws:s3:::${aws:PrincipalTag/team}/${aws:username}/*","arn:aws:iam::*:user/${aws:username}","arn:aws:sts"]}`)
	for _, c := range []struct {
		r    Request
		want bool
	}{
		{Request{Action: "s3:GetObject", Bucket: "blue", Key: "ann/x"}, true},
		{Request{Action: "s3:GetObject", Bucket: "blue", Key: "eve/x"}, false},
		{Request{Action: "s3:GetObject", Bucket: "red", Key: "ann/x"}, false},
		{Request{Action: "iam:CreateAccessKey", Resource: "arn:aws:iam::111111111111:user/ann"}, true},
		{Request{Action: "iam:CreateAccessKey", Resource: "arn:aws:iam::111111111111:user/eve"}, false},
		{Request{Action: "iam:CreateAccessKey", Resource: "arn:aws:sts::111111111111:federated-user/x"}, true},
	} {
		if v := Decide(ann.with(own), "ann-id", nil, &c.r); v.Allowed != c.want {
			t.Errorf("%+v: %+v", c.r, v)
		}
	}
	role := session()
	byRole := identity(t, `{"Effect":"Allow","Action":"s3:*","Resource":"*","Condition":{"ArnEquals":{"aws:PrincipalArn":"`+role.RoleARN+`"},"Null":{"aws:username":true}}}`)
	if v := Decide(role.with(byRole), "ann-id", nil, &Request{Action: "s3:GetObject", Bucket: "b", Key: "k"}); !v.Allowed {
		t.Errorf("the ARN of a session is the role's: %+v", v)
	}
}

// TestVerdicts: a denial describes what was missing, and the closest statement.
func TestVerdicts(t *testing.T) {
	reads := identity(t, `{"Sid":"Reads","Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}`).Named("policy readonly of user ann")
	own := identity(t, `{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::photos/ann/*"},{"Effect":"Deny","Action":"s3:DeleteObject","Resource":"*"}`).Named("policy own")
	at := identity(t, `{"Effect":"Allow","Action":"s3:PutObject","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}`)
	ann := user("ann")
	bucket := parse(t, `{"Sid":"To Bob","Effect":"Allow","Principal":{"AWS":"bob"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::photos/*"},{"Effect":"Allow","Principal":{"AWS":"111111111111"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}`)
	for _, c := range []struct {
		id     *Identity
		owner  string
		of     *Policy
		action string
		want   string
	}{
		{ann.with(reads), "ann-id", nil, "s3:PutObject", "no statement allows s3:PutObject on photos/a.jpg; statement Reads of policy readonly of user ann allows s3:GetObject only"},
		{ann.with(reads, own), "ann-id", nil, "s3:PutObject", "no statement allows s3:PutObject on photos/a.jpg; statement Reads of policy readonly of user ann allows s3:GetObject only"},
		{ann.with(own), "ann-id", nil, "s3:PutObject", "no statement allows s3:PutObject on photos/a.jpg; statement 1 of policy own allows it on arn:aws:s3:::photos/ann/* only"},
		{ann.with(own, at), "ann-id", nil, "s3:PutObject", "no statement allows s3:PutObject on photos/a.jpg; statement 1 of a policy of who asks allows it only under its condition on aws:sourceip"},
		{ann.with(own), "ann-id", nil, "s3:DeleteObject", "statement 2 of policy own"},
		{ann.with(reads), "ann-id", nil, "s3:GetObject", "statement Reads of policy readonly of user ann"},
		{ann.with(reads).within(own, nil), "ann-id", nil, "s3:GetObject", "the permission boundary does not allow s3:GetObject on photos/a.jpg"},
		{ann.with(reads), "bob", bucket, "s3:PutObject", "it belongs to another account, and nothing there allows s3:PutObject on photos/a.jpg; statement To Bob of the bucket's policy allows it to others only"},
		{ann, "ann-id", bucket, "s3:GetObject", "no statement allows s3:GetObject on photos/a.jpg: statement 2 of the bucket's policy leaves it to the account, whose users need a policy of their own"},
		{ann.with(reads.Named("x"), Broken().Named("policy old")), "ann-id", nil, "s3:GetObject", "policy old is damaged"},
		{nil, "ann-id", nil, "s3:GetObject", "no statement allows s3:GetObject on photos/a.jpg"},
	} {
		if v := Decide(c.id, c.owner, c.of, &Request{Action: c.action, Bucket: "photos", Key: "a.jpg"}); v.By != c.want {
			t.Errorf("%s\nwant %s", v.By, c.want)
		}
	}
}

func TestAccountNumber(t *testing.T) {
	for id, want := range map[string]string{annNumber: annNumber, "1111": "", "11111111111a": "", strings.Repeat("f", 64): "", strings.Repeat("f", 200): ""} {
		got := AccountNumber(id)
		if !isNumber(got) || want != "" && got != want || got != AccountNumber(id) {
			t.Errorf("%s: %s", id, got)
		}
		if !IsAccount(id, id) || !IsAccount(got, id) || !IsAccount("arn:aws:iam::"+got+":root", id) || IsAccount("arn:aws:iam::"+got+":user/root", id) || IsAccount("bob", id) {
			t.Errorf("%s is not known by its names", id)
		}
	}
	if AccountNumber("ann") == AccountNumber("bob") {
		t.Error("two accounts have one number")
	}
}

func TestRefusedOfIdentities(t *testing.T) {
	statement := func(s string) string { return `{"Version":"2012-10-17","Statement":{"Effect":"Allow",` + s + `}}` }
	for _, c := range [][2]string{
		{statement(`"Sid":"a b","Action":"*","Resource":"*"`), "alpha-numeric"}, {statement(`"Principal":"*","Action":"*","Resource":"*"`), "principal"},
		{statement(`"Action":"*"`), "Resource"}, {statement(`"Action":"GetObject","Resource":"*"`), "action"}, {statement(`"Action":"s3*:GetObject","Resource":"*"`), "action"},
		{statement(`"Action":"s3:","Resource":"*"`), "action"}, {statement(`"Action":"*","Resource":"photos"`), "resource"}, {statement(`"Action":"*","Resource":"arn:aws:s3:::"`), "resource"},
		{statement(`"Action":"*","Resource":"arn:aws:*:::x"`), "resource"}, {statement(`"Action":"*","Resource":"arn:aws:s3:::${aws:colour}"`), "resource"},
		{statement(`"Action":"*","Resource":"*","Condition":{"StringEquals":{"aws:Colour":"x"}}`), "condition key"},
		{statement(`"Action":"*","Resource":"*","Condition":{"StringEquals":{"colour":"x"}}`), "condition key"},
	} {
		if p, err := ParseIdentity([]byte(c[0])); p != nil || err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: %v, want %q", c[0], err, c[1])
		}
	}
	for _, c := range [][2]string{
		{statement(`"Action":"sts:AssumeRole"`), "Principal"}, {statement(`"Principal":"*","Action":"sts:AssumeRole","Resource":"*"`), "Resource"}, {statement(`"Principal":"*","Action":"*"`), "action"},
		{statement(`"Principal":"*","Action":"s3:GetObject"`), "action"}, {statement(`"Principal":{"AWS":"arn:aws:iam::111111111111:user/*"},"Action":"sts:AssumeRole"`), "principal"},
		{statement(`"Principal":{"AWS":"arn:aws:iam::1:root"},"Action":"sts:AssumeRole"`), "principal"}, {statement(`"Principal":{"AWS":"arn:aws:iam::111111111111:group/x"},"Action":"sts:AssumeRole"`), "principal"},
		{statement(`"Principal":{"Federated":"*"},"Action":"sts:AssumeRoleWithWebIdentity"`), "principal"}, {statement(`"Principal":{"Colour":"x"},"Action":"sts:AssumeRole"`), "principal"},
	} {
		if p, err := ParseTrust([]byte(c[0])); p != nil || err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: %v, want %q", c[0], err, c[1])
		}
	}
}

// TestNamesakes: a policy does not apply to a new entity that has the name of a deleted one.
func TestNamesakes(t *testing.T) {
	ann, role := user("ann"), session()
	for _, c := range []struct {
		principal, id string
		who           *Identity
		want          bool
	}{
		{ann.ARN, ann.UserID, ann, true},
		{ann.ARN, "AIDABEFORE", ann, false},
		{"arn:aws:iam::" + annNumber + ":user/maiden-name", ann.UserID, ann, true},
		{role.ARN, "AROA1", role, true},
		{role.ARN, "AROA0", role, false},
		{"arn:aws:sts::" + annNumber + ":assumed-role/deploy/s2", "AROA1", role, false},
		{role.RoleARN, "AROA1", role, true},
		{role.RoleARN, "AROA0", role, false},
	} {
		p, err := Parse([]byte(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"`+c.principal+`"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}}`),
			Bucket{Name: "photos", Principal: func(string) bool { return true }, IDs: map[string]string{c.principal: c.id}})
		if err != nil {
			t.Fatal(err)
		}
		if v := Decide(c.who, "ann-id", p, &Request{Principal: "ann-id", Action: "s3:GetObject", Bucket: "photos", Key: "a"}); v.Allowed != c.want {
			t.Errorf("%s as %s, to %s: %+v", c.principal, c.id, c.who.UserID, v)
		}
	}
}

func TestBucketPolicyDoesNotWidenTheSessionOfAnAccount(t *testing.T) {
	bucket, err := Parse([]byte(`{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::photos/*"}}`),
		Bucket{Name: "photos"})
	session, sessionErr := ParseIdentity([]byte(`{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}`))
	if err != nil || sessionErr != nil {
		t.Fatal(err, sessionErr)
	}
	for name, mayDelete := range map[string]bool{AccountSessionName: false, "bob": true} {
		id := &Identity{Account: "ann-id", Type: "FederatedUser", ARN: "arn:aws:sts::111111111111:federated-user/" + name,
			Session: []*Policy{session}, Parent: &Identity{Account: "ann-id", Type: "Account", Root: true}}
		for action, want := range map[string]bool{"s3:GetObject": true, "s3:DeleteObject": mayDelete} {
			if v := Decide(id, "ann-id", bucket, &Request{Action: action, Bucket: "photos", Key: "a"}); v.Allowed != want {
				t.Errorf("%s by %s: got %+v, want allowed = %v", action, name, v, want)
			}
		}
	}
}
