package iamapi

import (
	"encoding/xml"
	"errors"
	"io"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/test/testkit/iamtest"
)

// client sends requests as a caller, like package query.
type client struct {
	*testing.T
	s       *iam.Service
	actions map[string]query.Action
	who     *policy.Identity
}

func newClient(t *testing.T) *client {
	t.Helper()
	s, err := iam.New(iamtest.Config(&iamtest.Meta{}))
	if err != nil {
		t.Fatal(err)
	}
	c := &client{t, s, map[string]query.Action{}, s.AccountIdentity("root-id")}
	for _, a := range Service(s).Actions {
		if _, twice := c.actions[a.Name]; twice {
			t.Errorf("%s stands twice", a.Name)
		}
		c.actions[a.Name] = a
	}
	return c
}

// as returns a client for another caller.
func (c *client) as(who *policy.Identity) *client {
	other := *c
	other.who = who
	return &other
}

// answer is the XML of a result.
type answer string

// ask returns a result, or the code of the error.
func (c *client) ask(action string, form ...string) (answer, string) {
	c.Helper()
	values := url.Values{"Action": {action}, "Version": {"2010-05-08"}}
	for i := 0; i < len(form); i += 2 {
		values.Set(form[i], form[i+1])
	}
	result, err := c.actions[action].Handle(&query.Call{Context: c.Context(), Form: values, Who: c.who, SourceIP: "192.0.2.1", Secure: true, Time: time.Now()})
	var refusal *query.Error
	switch {
	case errors.As(err, &refusal):
		return answer(refusal.Message), refusal.Code
	case err != nil:
		return "", err.Error()
	case result == nil:
		return "", ""
	}
	var b strings.Builder
	if err := xml.NewEncoder(&b).EncodeElement(result, xml.StartElement{Name: xml.Name{Local: action + "Result"}}); err != nil {
		c.Fatal(action, err)
	}
	return answer(b.String()), ""
}

// ok is ask for requests that must succeed.
func (c *client) ok(action string, form ...string) answer {
	c.Helper()
	a, code := c.ask(action, form...)
	if code != "" {
		c.Fatalf("%s %q: %s %s", action, form, code, a)
	}
	return a
}

// no is ask for requests that must fail with this code.
func (c *client) no(code, action string, form ...string) {
	c.Helper()
	if a, got := c.ask(action, form...); got != code {
		c.Errorf("%s %q: %q %s, want %q", action, form, got, a, code)
	}
}

// all returns the texts of the elements with this name that have no child elements.
func (a answer) all(name string) (out []string) {
	d := xml.NewDecoder(strings.NewReader(string(a)))
	var text strings.Builder
	for {
		t, err := d.Token()
		if err == io.EOF {
			return out
		}
		switch t := t.(type) {
		case xml.StartElement:
			text.Reset()
		case xml.CharData:
			text.Write(t)
		case xml.EndElement:
			if t.Name.Local == name {
				out = append(out, text.String())
			}
		}
	}
}

func (a answer) one(name string) string {
	if all := a.all(name); len(all) == 1 {
		return all[0]
	}
	return "none or several"
}

func (c *client) same(what string, got, want any) {
	c.Helper()
	g, isList := got.([]string)
	w, _ := want.([]string)
	if isList && !slices.Equal(g, w) || !isList && got != want {
		c.Errorf("%s: %q, want %q", what, got, want)
	}
}

// pages reads all pages of a listing with the given page size.
func (c *client) pages(element, size, action string, form ...string) (all []string) {
	c.Helper()
	marker := []string{}
	for range 100 {
		a := c.ok(action, slices.Concat(form, []string{"MaxItems", size}, marker)...)
		part := a.all(element)
		if itoa(len(part)) > size && len(size) == 1 {
			c.Errorf("%s: %d on a page of %s", action, len(part), size)
		}
		all = append(all, part...)
		if a.one("IsTruncated") == "false" {
			return all
		}
		marker = []string{"Marker", a.one("Marker")}
	}
	c.Fatal("the listing does not end")
	return nil
}

func TestEntities(t *testing.T) {
	c := newClient(t)
	for _, kind := range []string{"User", "Group", "Role"} {
		name, more := kind+"Name", []string{}
		if kind == "Role" {
			more = []string{"AssumeRolePolicyDocument", iamtest.Anybody}
		}
		create := func(n, path string) answer {
			t.Helper()
			return c.ok("Create"+kind, append([]string{name, n, "Path", path}, more...)...)
		}
		c.same("list", c.ok("List"+kind+"s", "PathPrefix", "/t/").one("IsTruncated"), "false")
		first := create("Ab", "/t/y/")
		c.same("ARN", first.one("Arn"), "arn:aws:iam::"+c.who.Number+":"+strings.ToLower(kind)+"/t/y/Ab")
		c.no("EntityAlreadyExists", "Create"+kind, append([]string{name, "aB"}, more...)...)
		c.same("get", c.ok("Get"+kind, name, "AB").one(kind+"Id"), first.one(kind+"Id"))
		create("aa", "/t/z/")
		create("Ad", "/t/w/")
		create("ac", "/t/y/x/")
		for _, size := range []string{"1", "3", "100"} {
			c.same("all", c.pages(name, size, "List"+kind+"s", "PathPrefix", "/t/"), []string{"aa", "Ab", "ac", "Ad"})
			c.same("of a path", c.pages(name, size, "List"+kind+"s", "PathPrefix", "/t/y"), []string{"Ab", "ac"})
		}
		if kind != "Role" {
			c.no("NoSuchEntity", "Update"+kind, name, "nobody", "New"+name, "x")
			c.no("EntityAlreadyExists", "Update"+kind, name, "Ab", "New"+name, "AD")
			c.ok("Update"+kind, name, "Ab", "New"+name, "Zz", "NewPath", "/t/n/")
			c.no("NoSuchEntity", "Get"+kind, name, "Ab")
			now := c.ok("Get"+kind, name, "zz")
			c.same("id", now.one(kind+"Id"), first.one(kind+"Id"))
			c.same("path", now.one("Path"), "/t/n/")
			c.ok("Update"+kind, name, "Zz", "New"+name, "Ab")
		}
		for _, n := range []string{"aa", "ab", "AC", "ad"} {
			c.ok("Delete"+kind, name, n)
			c.no("NoSuchEntity", "Delete"+kind, name, n)
		}
		if again := create("Ab", "/"); again.one(kind+"Id") == first.one(kind+"Id") {
			t.Error("who comes again has the id of who was there")
		}
	}
}

func TestAccessKeys(t *testing.T) {
	c := newClient(t)
	c.no("NoSuchEntity", "CreateAccessKey", "UserName", "ann")
	c.no("NoSuchEntity", "ListAccessKeys", "UserName", "ann")
	c.ok("CreateUser", "UserName", "ann")
	for _, form := range [][]string{{"UserName", "ann"}, {}} { // a user's keys, and those of the account itself
		with := func(more ...string) []string { return slices.Concat(form, more) }
		c.no("NoSuchEntity", "UpdateAccessKey", with("AccessKeyId", "abcdefghijklmnopqrstu", "Status", "Active")...)
		c.no("NoSuchEntity", "DeleteAccessKey", with("AccessKeyId", "abcdefghijklmnopqrstu")...)
		c.same("none", c.ok("ListAccessKeys", form...).all("AccessKeyId"), []string{})
		k := c.ok("CreateAccessKey", form...)
		id := k.one("AccessKeyId")
		c.same("status", k.one("Status"), "Active")
		if len(id) != 20 || len(k.one("SecretAccessKey")) != 40 {
			t.Error(k)
		}
		c.ok("UpdateAccessKey", with("AccessKeyId", id, "Status", "Inactive")...)
		c.no("ValidationError", "UpdateAccessKey", with("AccessKeyId", id, "Status", "")...)
		c.no("ValidationError", "UpdateAccessKey", with("AccessKeyId", id, "Status", "off")...)
		l := c.ok("ListAccessKeys", form...)
		c.same("status", l.one("Status"), "Inactive")
		c.same("date", l.one("CreateDate"), k.one("CreateDate"))
		second := c.ok("CreateAccessKey", form...).one("AccessKeyId")
		c.same("by ones", c.pages("AccessKeyId", "1", "ListAccessKeys", form...), []string{id, second})
		c.no("LimitExceeded", "CreateAccessKey", form...)
		used := c.ok("GetAccessKeyLastUsed", "AccessKeyId", id)
		c.same("use", used.one("ServiceName"), "N/A")
		c.ok("DeleteAccessKey", with("AccessKeyId", id)...)
		c.no("NoSuchEntity", "DeleteAccessKey", with("AccessKeyId", id)...)
		c.same("left", c.ok("ListAccessKeys", form...).one("AccessKeyId"), second)
	}
	c.no("DeleteConflict", "DeleteUser", "UserName", "ann")
}

// TestPolicies covers inline and managed policies of users, groups and roles.
func TestPolicies(t *testing.T) {
	c := newClient(t)
	full, read := "arn:aws:iam::aws:policy/AmazonS3FullAccess", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
	for _, kind := range []string{"User", "Group", "Role"} {
		with := func(more ...string) []string { return append([]string{kind + "Name", "x"}, more...) }
		p, doc := with("PolicyName", "p"), with("PolicyName", "p", "PolicyDocument", iamtest.ReadPhotos)
		attached := "ListAttached" + kind + "Policies"
		absent := func() {
			t.Helper()
			c.no("NoSuchEntity", "Get"+kind+"Policy", p...)
			c.no("NoSuchEntity", "Delete"+kind+"Policy", p...)
			c.no("NoSuchEntity", "Detach"+kind+"Policy", with("PolicyArn", full)...)
		}
		absent()
		c.no("NoSuchEntity", "Put"+kind+"Policy", doc...)
		c.no("NoSuchEntity", "Attach"+kind+"Policy", with("PolicyArn", full)...)
		c.no("NoSuchEntity", attached, with()...)
		c.ok("Create"+kind, map[bool][]string{true: with("AssumeRolePolicyDocument", iamtest.Anybody), false: with()}[kind == "Role"]...)
		absent()

		c.ok("Put"+kind+"Policy", doc...)
		got := c.ok("Get"+kind+"Policy", p...)
		text, err := url.PathUnescape(got.one("PolicyDocument")) // "+" is not an encoded space
		if err != nil || text != iamtest.ReadPhotos || got.one(kind+"Name") != "x" {
			t.Error(got, err)
		}
		c.ok("Put"+kind+"Policy", with("PolicyName", "a", "PolicyDocument", iamtest.ListPhotos)...)
		c.same("names", c.pages("member", "1", "List"+kind+"Policies", with()...), []string{"a", "p"})
		c.no("DeleteConflict", "Delete"+kind, with()...)
		c.ok("Delete"+kind+"Policy", p...)
		c.ok("Delete"+kind+"Policy", with("PolicyName", "a")...)
		c.same("none", c.ok("List"+kind+"Policies", with()...).all("member"), []string{})

		c.ok("Attach"+kind+"Policy", with("PolicyArn", full)...)
		c.ok("Attach"+kind+"Policy", with("PolicyArn", full)...)
		c.ok("Attach"+kind+"Policy", with("PolicyArn", read)...)
		c.same("attached", c.ok(attached, with()...).all("PolicyName"), []string{"AmazonS3FullAccess", "AmazonS3ReadOnlyAccess"})
		c.ok("Detach"+kind+"Policy", with("PolicyArn", read)...)
		c.no("NoSuchEntity", "Detach"+kind+"Policy", with("PolicyArn", read)...)
		c.same("attached", c.ok(attached, with()...).one("PolicyArn"), full)
		c.no("DeleteConflict", "Delete"+kind, with()...)
	}
	users := c.ok("ListEntitiesForPolicy", "PolicyArn", full)
	if users.one("UserName") != "x" || users.one("GroupName") != "x" || users.one("RoleName") != "x" {
		t.Error(users)
	}
	c.same("roles", c.ok("ListEntitiesForPolicy", "PolicyArn", full, "EntityFilter", "Role").all("UserName"), []string{})
}

func TestManagedPolicies(t *testing.T) {
	c := newClient(t)
	p := c.ok("CreatePolicy", "PolicyName", "Photos", "Path", "/p/", "PolicyDocument", iamtest.ReadPhotos, "Description", "of photos", "Tags.member.1.Key", "a", "Tags.member.1.Value", "b")
	arn := p.one("Arn")
	c.same("version", p.one("DefaultVersionId"), "v1")
	c.no("EntityAlreadyExists", "CreatePolicy", "PolicyName", "photos", "PolicyDocument", iamtest.ReadPhotos)
	c.no("MalformedPolicyDocument", "CreatePolicy", "PolicyName", "bad", "PolicyDocument", `{"Version":"2012-10-17"}`)
	c.no("LimitExceeded", "CreatePolicy", "PolicyName", "long", "PolicyDocument", strings.Replace(iamtest.ReadPhotos, "photos", strings.Repeat("x", 6144), 1))
	for range 4 {
		c.ok("CreatePolicyVersion", "PolicyArn", arn, "PolicyDocument", iamtest.ListPhotos, "SetAsDefault", "true")
	}
	c.no("LimitExceeded", "CreatePolicyVersion", "PolicyArn", arn, "PolicyDocument", iamtest.ListPhotos)
	c.same("default", c.ok("GetPolicy", "PolicyArn", arn).one("DefaultVersionId"), "v5")
	c.ok("DeletePolicyVersion", "PolicyArn", arn, "VersionId", "v2")
	c.no("NoSuchEntity", "GetPolicyVersion", "PolicyArn", arn, "VersionId", "v2")
	c.same("versions", c.pages("VersionId", "2", "ListPolicyVersions", "PolicyArn", arn), []string{"v1", "v3", "v4", "v5"})
	c.ok("SetDefaultPolicyVersion", "PolicyArn", arn, "VersionId", "v1")
	v := c.ok("GetPolicyVersion", "PolicyArn", arn, "VersionId", "v1")
	if text, err := url.PathUnescape(v.one("Document")); err != nil || text != iamtest.ReadPhotos || v.one("IsDefaultVersion") != "true" {
		t.Error(v, err)
	}
	c.same("own", c.pages("PolicyName", "1", "ListPolicies", "Scope", "Local"), []string{"Photos"})
	if all := c.pages("PolicyName", "2", "ListPolicies"); len(all) < 7 || all[0] != "Photos" || !slices.Contains(all, "AdministratorAccess") {
		t.Error(all)
	}
	c.same("in use", c.pages("PolicyName", "2", "ListPolicies", "OnlyAttached", "true"), []string{})
	c.no("InvalidInput", "DeletePolicy", "PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess")
	c.ok("CreateUser", "UserName", "ann", "PermissionsBoundary", arn)
	c.same("boundary", c.ok("GetUser", "UserName", "ann").one("PermissionsBoundaryArn"), arn)
	c.same("its use", c.ok("GetPolicy", "PolicyArn", arn).one("PermissionsBoundaryUsageCount"), "1")
	c.ok("UntagPolicy", "PolicyArn", arn, "TagKeys.member.1", "A")
	c.same("tags", c.ok("ListPolicyTags", "PolicyArn", arn).all("Key"), []string{})
}

func TestRoles(t *testing.T) {
	c := newClient(t)
	c.no("MalformedPolicyDocument", "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", iamtest.ReadPhotos)
	trust := func(who string) string {
		return strings.Replace(iamtest.Anybody, `"AWS":"*"`, `"AWS":"`+who+`"`, 1)
	}
	ann := "arn:aws:iam::" + c.who.Number + ":user/ann"
	c.no("MalformedPolicyDocument", "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust(ann))
	c.ok("CreateUser", "UserName", "ann")
	other := c.s.AccountIdentity("other-id")
	c.as(other).ok("CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust(ann))
	c.no("ValidationError", "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust(c.who.ARN), "MaxSessionDuration", "60")
	c.ok("CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust(other.Number), "Description", "d", "MaxSessionDuration", "43200")
	r := c.ok("GetRole", "RoleName", "R")
	c.same("description", r.one("Description"), "d")
	c.same("duration", r.one("MaxSessionDuration"), "43200")
	c.ok("UpdateRole", "RoleName", "r", "Description", "")
	c.ok("UpdateAssumeRolePolicy", "RoleName", "r", "PolicyDocument", iamtest.Anybody)
	r = c.ok("GetRole", "RoleName", "r")
	c.same("description", r.all("Description"), []string{})
	if text, err := url.PathUnescape(r.one("AssumeRolePolicyDocument")); err != nil || text != iamtest.Anybody || r.one("MaxSessionDuration") != "43200" {
		t.Error(r, err)
	}
}

func TestProviders(t *testing.T) {
	c := newClient(t)
	const thumb = "3768084dfb3d2b68b7897bf5f565da8ef0123456"
	arn := c.ok("CreateOpenIDConnectProvider", "Url", "https://id.example/x", "ClientIDList.member.1", "a", "ThumbprintList.member.1", thumb).one("OpenIDConnectProviderArn")
	c.same("ARN", arn, "arn:aws:iam::"+c.who.Number+":oidc-provider/id.example/x")
	c.no("EntityAlreadyExists", "CreateOpenIDConnectProvider", "Url", "https://id.example/x")
	c.no("InvalidInput", "CreateOpenIDConnectProvider", "Url", "id.example")
	c.no("InvalidInput", "CreateOpenIDConnectProvider", "Url", "http://id.example/x")
	near := c.ok("CreateOpenIDConnectProvider", "Url", "http://localhost:8080/x").one("OpenIDConnectProviderArn")
	c.ok("DeleteOpenIDConnectProvider", "OpenIDConnectProviderArn", near)
	one := []string{"OpenIDConnectProviderArn", arn}
	c.ok("AddClientIDToOpenIDConnectProvider", append(one, "ClientID", "b")...)
	c.ok("AddClientIDToOpenIDConnectProvider", append(one, "ClientID", "b")...)
	c.same("clients", c.ok("GetOpenIDConnectProvider", one...).all("member"), []string{"a", "b", thumb})
	c.ok("RemoveClientIDFromOpenIDConnectProvider", append(one, "ClientID", "a")...)
	c.ok("UpdateOpenIDConnectProviderThumbprint", append(one, "ThumbprintList.member.1", strings.Repeat("0", 40))...)
	got := c.ok("GetOpenIDConnectProvider", one...)
	c.same("after", got.all("member"), []string{"b", strings.Repeat("0", 40)})
	c.same("URL", got.one("Url"), "id.example/x")
	c.same("list", c.ok("ListOpenIDConnectProviders").one("Arn"), arn)
	c.ok("DeleteOpenIDConnectProvider", one...)
	c.no("NoSuchEntity", "GetOpenIDConnectProvider", one...)
	c.no("NoSuchEntity", "DeleteOpenIDConnectProvider", one...)
}

func TestAccount(t *testing.T) {
	c := newClient(t)
	c.same("who asks", c.ok("GetUser").one("Arn"), "arn:aws:iam::"+c.who.Number+":root")
	c.ok("CreateUser", "UserName", "ann", "Tags.member.1.Key", "team", "Tags.member.1.Value", "x y")
	c.ok("CreateGroup", "GroupName", "g")
	c.ok("AddUserToGroup", "GroupName", "g", "UserName", "ann")
	c.same("groups", c.ok("ListGroupsForUser", "UserName", "ann").one("GroupName"), "g")
	c.same("members", c.ok("GetGroup", "GroupName", "g").one("UserName"), "ann")
	sum := c.ok("GetAccountSummary")
	if keys := sum.all("key"); !slices.Contains(keys, "Users") || !slices.Contains(keys, "Groups") || !slices.Contains(keys, "UsersQuota") || sum.all("value")[0] != "1" {
		t.Error(sum)
	}
	c.ok("CreateAccountAlias", "AccountAlias", "photos")
	c.as(c.s.AccountIdentity("other-id")).no("EntityAlreadyExists", "CreateAccountAlias", "AccountAlias", "photos")
	c.ok("CreateAccountAlias", "AccountAlias", "pictures")
	c.same("alias", c.ok("ListAccountAliases").one("member"), "pictures")
	c.no("NoSuchEntity", "DeleteAccountAlias", "AccountAlias", "photos")
	c.ok("DeleteAccountAlias", "AccountAlias", "pictures")
	all := c.ok("GetAccountAuthorizationDetails")
	if all.one("UserName") != "ann" || all.one("GroupName") != "g" || all.one("Value") != "x y" {
		t.Error(all)
	}
	c.same("by ones", c.pages("Arn", "1", "GetAccountAuthorizationDetails"), []string{c.who.ARN[:len(c.who.ARN)-4] + "user/ann", c.who.ARN[:len(c.who.ARN)-4] + "group/g"})
	for _, name := range []string{"ListMFADevices", "ListSSHPublicKeys", "ListSigningCertificates", "ListServiceSpecificCredentials"} {
		c.same(name, c.ok(name, "UserName", "ann").one("IsTruncated"), "false")
	}
	c.no("NoSuchEntity", "DeleteLoginProfile", "UserName", "ann")
	c.no("NotImplemented", "CreateInstanceProfile", "InstanceProfileName", "x")
}

// TestWhoMay: users can use only the actions and resources that their policies allow.
func TestWhoMay(t *testing.T) {
	c := newClient(t)
	c.ok("CreateUser", "UserName", "ann", "Path", "/dev/")
	user := func() *client {
		t.Helper()
		d, err := c.s.In("root-id")
		if err != nil {
			t.Fatal(err)
		}
		id, err := d.Identity(t.Context(), "arn:aws:iam::"+d.Number()+":user/dev/ann")
		if err != nil {
			t.Fatal(err)
		}
		return c.as(id)
	}
	user().no("AccessDenied", "ListRoles")
	user().no("AccessDenied", "GetUser")
	user().no("AccessDenied", "GetUser", "UserName", "nobody")
	c.ok("AttachUserPolicy", "UserName", "ann", "PolicyArn", "arn:aws:iam::aws:policy/IAMReadOnlyAccess")
	user().ok("ListRoles")
	user().ok("GetUser")
	user().no("NoSuchEntity", "GetUser", "UserName", "nobody")
	user().no("AccessDenied", "CreateUser", "UserName", "bob")
	c.ok("PutUserPolicy", "UserName", "ann", "PolicyName", "dev", "PolicyDocument",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:*","Resource":"arn:aws:iam::`+c.who.Number+`:user/dev/*"}]}`)
	user().ok("CreateUser", "UserName", "bob", "Path", "/dev/")
	user().no("AccessDenied", "CreateUser", "UserName", "eve", "Path", "/ops/")
	user().no("AccessDenied", "UpdateUser", "UserName", "bob", "NewPath", "/ops/")
	user().ok("UpdateUser", "UserName", "bob", "NewUserName", "rob")
	user().ok("CreateAccessKey")
	if a, code := user().ask("DeleteGroup", "GroupName", "g"); code != "AccessDenied" || !strings.Contains(string(a), ":user/dev/ann is not authorized to perform: iam:DeleteGroup on resource: arn:aws:iam::") {
		t.Error(code, a)
	}
	c.as(nil).no("MissingAuthenticationToken", "ListUsers")
}

// TestConditions covers the condition keys of requests to IAM.
func TestConditions(t *testing.T) {
	c := newClient(t)
	c.ok("CreateUser", "UserName", "ann")
	c.ok("CreateUser", "UserName", "bob", "Tags.member.1.Key", "Team", "Tags.member.1.Value", "red")
	c.ok("CreateUser", "UserName", "eve", "Tags.member.1.Key", "Team", "Tags.member.1.Value", "blue")
	d, err := c.s.In("root-id")
	if err != nil {
		t.Fatal(err)
	}
	may := func(condition string) *client {
		t.Helper()
		c.ok("PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:*","Resource":"*","Condition":`+condition+`}]}`)
		id, err := d.Identity(t.Context(), "arn:aws:iam::"+d.Number()+":user/ann")
		if err != nil {
			t.Fatal(err)
		}
		return c.as(id)
	}
	red := may(`{"StringEquals":{"aws:ResourceTag/team":"red"}}`)
	red.ok("GetUser", "UserName", "bob")
	red.no("AccessDenied", "GetUser", "UserName", "eve")
	red.no("AccessDenied", "ListUsers")
	tagged := may(`{"StringEquals":{"aws:RequestTag/team":"red"},"ForAllValues:StringEquals":{"aws:TagKeys":["team"]}}`)
	tagged.ok("CreateUser", "UserName", "x", "Tags.member.1.Key", "team", "Tags.member.1.Value", "red")
	tagged.no("AccessDenied", "CreateUser", "UserName", "y", "Tags.member.1.Key", "team", "Tags.member.1.Value", "blue")
	tagged.no("AccessDenied", "CreateUser", "UserName", "y", "Tags.member.1.Key", "team", "Tags.member.1.Value", "red", "Tags.member.2.Key", "more")
	read := may(`{"ArnEquals":{"iam:PolicyARN":"arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}}`)
	read.ok("AttachUserPolicy", "UserName", "bob", "PolicyArn", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
	read.no("AccessDenied", "AttachUserPolicy", "UserName", "bob", "PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess")
	may(`{"Bool":{"aws:SecureTransport":"true"},"IpAddress":{"aws:SourceIp":"192.0.2.0/24"},"DateGreaterThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}}`).ok("ListUsers")
	may(`{"Bool":{"aws:SecureTransport":"false"}}`).no("AccessDenied", "ListUsers")
}

func TestSimulate(t *testing.T) {
	c := newClient(t)
	arn := c.ok("CreateUser", "UserName", "ann").one("Arn")
	c.ok("PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", iamtest.ReadPhotos)
	ask := []string{"ActionNames.member.1", "s3:GetObject", "ActionNames.member.2", "s3:PutObject", "ResourceArns.member.1", "arn:aws:s3:::photos/a"}
	c.same("own", c.ok("SimulatePrincipalPolicy", append(ask, "PolicySourceArn", arn)...).all("EvalDecision"), []string{"allowed", "implicitDeny"})
	deny := `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:*","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}}]}`
	with := append(ask, "PolicySourceArn", arn, "PolicyInputList.member.1", deny, "ContextEntries.member.1.ContextKeyName", "aws:SourceIp", "ContextEntries.member.1.ContextKeyValues.member.1", "192.0.2.9")
	c.same("with another", c.ok("SimulatePrincipalPolicy", with...).all("EvalDecision"), []string{"explicitDeny", "explicitDeny"})
	c.same("without a user", c.ok("SimulateCustomPolicy", append(ask, "PolicyInputList.member.1", iamtest.ReadPhotos)...).all("EvalDecision"), []string{"allowed", "implicitDeny"})
}

// TestForms: unknown parameters are rejected, not ignored.
func TestForms(t *testing.T) {
	c := newClient(t)
	for _, form := range [][]string{
		{},
		{"UserName", ""},
		{"UserName", "ann", "Password", "x"},
		{"UserName", "ann", "Tags", "x"},
		{"UserName", "ann", "Tags.1.Key", "x"},
		{"UserName", "ann", "Tags.member.01.Key", "x"},
		{"UserName", "ann", "Tags.member.1.Colour", "x"},
		{"UserName", "ann", "Tags.member.1.Key", "x\x00"},
		{"UserName", "ann/eve"},
		{"UserName", strings.Repeat("a", 65)},
		{"UserName", "ann", "Path", "dev"},
		{"UserName", "ann", "Path", "/dev"},
		{"UserName", "ann", "Path", "/" + strings.Repeat("a", 511) + "/"},
	} {
		c.no("ValidationError", "CreateUser", form...)
	}
	c.no("InvalidInput", "CreateUser", "UserName", "ann", "Tags.member.1.Key", "x", "Tags.member.2.Key", "X")
	c.no("NoSuchEntity", "CreateUser", "UserName", "ann", "PermissionsBoundary", "arn:aws:iam::aws:policy/Nothing")
	c.no("ValidationError", "ListUsers", "MaxItems", "0")
	c.no("ValidationError", "ListUsers", "MaxItems", "1001")
	c.ok("CreateUser", "UserName", "ann", "Tags", "", "X-Amz-Date", "x") // an empty list as the SDKs encode it
}
