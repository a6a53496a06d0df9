package policy

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit/seed"
)

// TestRandom generates random policies of all kinds and requests. It compares Decide with scene.decide, which parses
// the documents each time and follows AWS's description literally. CAIRN_POLICY_ROUNDS is the number of rounds.
func TestRandom(t *testing.T) {
	rounds := 2000
	if s := os.Getenv("CAIRN_POLICY_ROUNDS"); s != "" {
		var err error
		if rounds, err = strconv.Atoi(s); err != nil {
			t.Fatal(err)
		}
	}
	d, aws := draw{rand.New(rand.NewPCG(seed.Of(t), 14))}, readReference(t)
	decided := map[Decision]int{}
	for range rounds {
		c := d.scene()
		c.aws = aws
		id, resource := c.compile(t)
		got := Decide(id, c.owner, resource, &c.r)
		if want := c.decide(); got.Decided != want {
			doc, _ := json.MarshalIndent(map[string]any{"resource": c.resource, "own": c.own, "boundary": c.boundary, "session": c.session}, "", " ")
			t.Fatalf("%s\nowner %s, %+v\n%+v\n%+v, want %s", doc, c.owner, c.id, c.r, got, want)
		}
		decided[got.Decided]++
	}
	for _, v := range []Decision{None, Allow, Deny} {
		if decided[v] < rounds/20 {
			t.Errorf("only %d of %d were decided as %s", decided[v], rounds, v)
		}
	}
}

// scene is a request with all policies that apply to it, as documents.
type scene struct {
	owner    string
	id       Identity // without its policies; Type "": an anonymous caller
	resource []any    // statements of the resource's own policy; nil: none
	own      [][]any
	boundary []any // nil: none
	session  []any // nil: none
	r        Request
	aws      *reference
}

type draw struct{ *rand.Rand }

func (d draw) pick(list ...string) string { return list[d.IntN(len(list))] }

func (d draw) scene() *scene {
	c := &scene{owner: d.pick("ann-id", "ann-id", "bob-id")}
	users := []Identity{{}, *user("ann"), *user("ann"), *user("eve"), *session(), *session(),
		{Account: "ann-id", Number: annNumber, ARN: "arn:aws:iam::" + annNumber + ":root", UserID: annNumber, Type: "Account", Root: true}}
	c.id = users[d.IntN(len(users))]
	if d.IntN(3) > 0 && c.id.Type != "" {
		c.id.Tags = []Tag{{"team", d.pick("a", "b", "a*")}}
	}
	if d.IntN(3) > 0 {
		c.resource = d.statements(true)
	}
	if !c.id.Root && c.id.Type != "" {
		for range d.IntN(3) {
			c.own = append(c.own, d.statements(false))
		}
		if d.IntN(4) == 0 {
			c.boundary = d.statements(false)
		}
		if d.IntN(4) == 0 {
			c.session = d.statements(false)
		}
	}
	c.r = Request{Action: d.pick("s3:GetObject", "s3:PutObject", "s3:GetObjectVersion", "s3:PutObjectAcl"), Bucket: "photos", Key: d.pick("a", "ab", "ann/x", "a/x/bc", "aab", "a:b"), Keys: keys{}}
	if d.IntN(8) == 0 {
		c.r = Request{Action: d.pick("iam:GetUser", "s3:GetObject"), Resource: "arn:aws:iam::111111111111:user/" + d.pick("ann", "eve"), Keys: keys{}}
	}
	for range d.IntN(3) {
		c.r.Keys.(keys)["aws:referer"] = append(c.r.Keys.(keys)["aws:referer"], d.pick("a", "ann", "b", "a*"))
	}
	// Clients send them even if the action does not have them.
	for _, key := range []string{"s3:prefix", "s3:x-amz-acl", "s3:if-none-match", "s3:versionid", "s3:requestobjecttag/team"} {
		if d.IntN(2) == 0 {
			c.r.Keys.(keys)[key] = []string{d.pick("a", "ann", "b", "a*")}
		}
	}
	return c
}

// statements generates the statements of a policy. With principals, it is a bucket policy.
func (d draw) statements(principals bool) (list []any) {
	for range 1 + d.IntN(3) {
		s := map[string]any{"Effect": d.pick("Allow", "Allow", "Allow", "Deny")}
		s[d.pick("Action", "Action", "Action", "NotAction")] = []any{d.pick("s3:GetObject", "s3:Get*", "s3:*"), d.pick("s3:PutObject", "s3:getobject", "s3:?etObject")}
		resources := []any{"arn:aws:s3:::photos/" + d.pick("*", "*", "a*b", "?", "a/*/b*", "${aws:username}/*", "${aws:PrincipalTag/team, 'a'}*")}
		if principals {
			s[d.pick("Principal", "Principal", "Principal", "NotPrincipal")] = d.principal()
		} else {
			resources = append(resources, d.pick("*", "arn:aws:s3:::p*s", "arn:aws:s3:::*", "arn:aws:iam::*:user/${aws:username}", "arn:aws:iam", "arn:aws:s3:*:*:photos/a*"))
		}
		s[d.pick("Resource", "Resource", "Resource", "NotResource")] = resources
		if d.IntN(3) == 0 {
			s["Condition"] = map[string]any{
				d.pick("", "ForAllValues:", "ForAnyValue:") + d.pick("StringEquals", "StringNotEquals", "StringLike", "StringNotLike") + d.pick("", "IfExists"): map[string]any{
					d.pick("aws:referer", "aws:username", "aws:PrincipalTag/team", "aws:PrincipalArn", "s3:prefix", "s3:x-amz-acl", "s3:if-none-match", "s3:versionid", "s3:RequestObjectTag/team"): []any{d.pick("a", "b", "a*"), d.pick("ann", "*n", "${aws:username}", "${aws:PrincipalTag/team}")},
				},
			}
		}
		list = append(list, s)
	}
	return list
}

func (d draw) principal() any {
	one := func() string {
		return d.pick(annNumber, "arn:aws:iam::"+annNumber+":root", "ann-id", "bob-id", "222222222222", user("ann").ARN, user("eve").ARN, session().ARN, session().RoleARN)
	}
	if d.IntN(3) == 0 {
		return "*"
	}
	return map[string]any{"AWS": []any{one(), one(), one()}}
}

// compile parses the documents with this package.
func (c *scene) compile(t *testing.T) (id *Identity, resource *Policy) {
	read := func(statements []any, parse func([]byte) (*Policy, error)) *Policy {
		if statements == nil {
			return nil
		}
		doc, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements})
		if err != nil {
			t.Fatal(err)
		}
		p, err := parse(doc)
		if err != nil {
			t.Fatalf("%s: %v", doc, err)
		}
		return p
	}
	var own []*Policy
	for _, statements := range c.own {
		own = append(own, read(statements, ParseIdentity))
	}
	id = c.id.with(own...).within(read(c.boundary, ParseIdentity), read(c.session, ParseIdentity))
	resource = read(c.resource, func(doc []byte) (*Policy, error) {
		return Parse(doc, Bucket{Name: "photos", Principal: func(string) bool { return true }})
	})
	return id, resource
}

// decide implements AWS's order of evaluation.
func (c *scene) decide() Decision {
	all := append([][]any{c.resource, c.boundary, c.session}, c.own...)
	for _, policy := range all {
		if len(c.whom(policy, "Deny")) > 0 {
			return Deny // an explicit deny in any policy
		}
	}
	allows := func(policy []any) bool { return len(c.whom(policy, "Allow")) > 0 }
	limits := (c.boundary == nil || allows(c.boundary)) && (c.session == nil || allows(c.session))
	identity := c.id.Root || slices.ContainsFunc(c.own, allows)
	whom := c.whom(c.resource, "Allow")
	var allowed bool
	switch {
	case c.id.Type == "":
		allowed = len(whom) > 0
	case c.owner != c.id.Account: // both accounts must allow
		allowed = len(whom) > 0 && identity && limits
	default:
		// An Allow for a user, a session or everyone is not limited by an implicit deny. An Allow for a role is limited by
		// boundary and session policies.
		allowed = identity && limits || slices.Contains(whom, "everybody") || slices.Contains(whom, "itself") || slices.Contains(whom, "role") && limits
	}
	if allowed {
		return Allow
	}
	return None
}

// whom returns, for each statement with this effect that applies to the request, how it names the caller: everybody,
// itself, role or account.
func (c *scene) whom(policy []any, effect string) (list []string) {
	for _, v := range policy {
		s := v.(map[string]any)
		if s["Effect"] != effect || !c.about(s, "Action") || !c.about(s, "Resource") || !c.conditions(s) {
			continue
		}
		list = append(list, c.named(s)...)
	}
	return list
}

func (c *scene) named(s map[string]any) []string {
	if s["Principal"] == nil && s["NotPrincipal"] == nil || s["Principal"] == "*" {
		return []string{"everybody"}
	}
	if s["NotPrincipal"] == "*" {
		return nil
	}
	names := map[string]string{} // of the caller
	if c.id.Type != "" {
		for _, name := range []string{c.id.Account, c.id.Number, "arn:aws:iam::" + c.id.Number + ":root"} {
			names[name] = "account"
		}
		if !c.id.Root {
			names[c.id.ARN] = "itself"
		}
		if c.id.RoleARN != "" {
			names[c.id.RoleARN] = "role"
		}
	}
	var listed []string
	element, not := s["Principal"], false
	if element == nil {
		element, not = s["NotPrincipal"], true
	}
	for _, id := range element.(map[string]any)["AWS"].([]any) {
		if as := names[id.(string)]; as != "" {
			listed = append(listed, as)
		}
	}
	if !not {
		return listed
	}
	missing := c.id.Type == "" || c.boundary != nil // a caller with a boundary is never excluded
	for _, as := range names {
		missing = missing || !slices.Contains(listed, as)
	}
	if s["Effect"] == "Deny" && missing || s["Effect"] == "Allow" && len(listed) == 0 {
		return []string{"everybody"}
	}
	return nil
}

// about reports whether the Action or Resource of a statement, or its NotAction or NotResource, applies to the request.
func (c *scene) about(s map[string]any, element string) bool {
	text := c.r.Action
	if element == "Resource" {
		if text = c.r.Resource; text == "" {
			text = "arn:aws:s3:::" + c.r.Bucket + "/" + c.r.Key
		}
	}
	list, is := s[element].([]any)
	if !is {
		list = s["Not"+element].([]any)
	}
	for _, p := range list {
		pattern := p.(string)
		if pattern == "arn:aws:iam" { // an incomplete ARN is completed
			pattern += ":*:*:*"
		}
		if c.matches(pattern, text, element == "Action", true) {
			return is
		}
	}
	return !is
}

// matches compares with a regular expression.
func (c *scene) matches(pattern, text string, fold, wild bool) bool {
	for _, name := range []string{"aws:username", "aws:PrincipalTag/team"} {
		for _, instead := range []string{"", "a"} {
			variable := "${" + name + "}"
			if instead != "" {
				variable = "${" + name + ", '" + instead + "'}"
			}
			if !strings.Contains(pattern, variable) {
				continue
			}
			switch values := c.values(name); {
			case len(values) == 1:
				pattern = strings.ReplaceAll(pattern, variable, strings.ReplaceAll(values[0], "*", "\x00"))
			case instead != "":
				pattern = strings.ReplaceAll(pattern, variable, instead)
			default:
				return false
			}
		}
	}
	e := regexp.QuoteMeta(pattern)
	if wild {
		e = strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(e)
	}
	flags := "(?s)^"
	if fold {
		flags = "(?si)^"
	}
	return regexp.MustCompile(flags + strings.ReplaceAll(e, "\x00", `\*`) + "$").MatchString(text)
}

func (c *scene) values(name string) []string {
	switch name {
	case "aws:username":
		if c.id.Name != "" {
			return []string{c.id.Name}
		}
		return nil
	case "aws:PrincipalTag/team":
		for _, tag := range c.id.Tags {
			return []string{tag.Value}
		}
		return nil
	case "aws:PrincipalArn":
		switch {
		case c.id.RoleARN != "":
			return []string{c.id.RoleARN}
		case c.id.ARN != "":
			return []string{c.id.ARN}
		}
		return nil
	}
	if strings.HasPrefix(name, "s3:") && !c.aws.has(c.r.Action, name) {
		return nil
	}
	name, tag, tagged := strings.Cut(name, "/")
	if name = strings.ToLower(name); tagged {
		name += "/" + tag
	}
	return c.r.Keys.Condition(name)
}

func (c *scene) conditions(s map[string]any) bool {
	conditions, _ := s["Condition"].(map[string]any)
	for name, block := range conditions {
		for key, wanted := range block.(map[string]any) {
			in, out := 0, 0
			for _, v := range c.values(key) {
				if slices.ContainsFunc(wanted.([]any), func(w any) bool { return c.matches(w.(string), v, false, strings.Contains(name, "Like")) }) {
					in++
				} else {
					out++
				}
			}
			not := strings.Contains(name, "Not")
			var holds bool
			switch {
			case strings.HasPrefix(name, "ForAllValues:"):
				holds = not && in == 0 || !not && out == 0
			case in+out == 0 && strings.HasSuffix(name, "IfExists"):
				holds = true
			case strings.HasPrefix(name, "ForAnyValue:"):
				holds = not && out > 0 || !not && in > 0
			case not:
				holds = in == 0
			default:
				holds = in > 0
			}
			if !holds {
				return false
			}
		}
	}
	return true
}
