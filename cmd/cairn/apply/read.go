package apply

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/s3xml"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
)

// Fields that describe a store, but that no file has.
const (
	ownerField     = "-owner"     // of a user: the name of its file
	parentField    = "-parent"    // of a service account
	directoryField = "-directory" // of a directory user
	passwordField  = "-password"  // of a user that has one
	lockedField    = "-locked"    // the names of an entity's lockout policies
	mirrorField    = "-mirror"    // of a bucket: the replication configuration with only the rule of the whole store
	versionsField  = "-versions"  // of a policy: the versions besides the default, oldest first
)

// ownerTag has the name of the file that lists a user, or the unnamedMark of the last one that has listed it.
const ownerTag = "cairn:apply"

// read describes the store like a file, with the ARNs of policies. Of buckets, it reads only the settings that matter
// for want, or all if want is nil.
func (s Store) read(ctx context.Context, want object) (object, error) {
	have := object{}
	for _, f := range fileShape().fields {
		if f.kind != textKind {
			have[f.name] = object{}
		}
	}
	if err := s.readBuckets(ctx, have, want); err != nil {
		return nil, err
	}
	for _, read := range []func(context.Context, object) error{s.readIAM, s.readKeys, s.readProviders, s.readLimits, s.readTargets} {
		ctx, cancel := context.WithTimeout(ctx, 5*requestTimeout)
		err := read(ctx, have)
		if cancel(); err != nil {
			return nil, err
		}
	}
	return have, nil
}

func (s Store) readBuckets(ctx context.Context, have, want object) error {
	buckets, settings := have.child("buckets"), bucketSettings()
	for query := "max-buckets=1000"; query != ""; {
		doc, err := s.getXML(ctx, &client.Request{Method: "GET", Query: query})
		if err != nil {
			return fmt.Errorf("cannot list the buckets: %w", err)
		}
		for _, name := range doc.Texts("Buckets", "Bucket", "Name") {
			buckets[name] = object{}
		}
		if query = doc.Text("ContinuationToken"); query != "" {
			query = "continuation-token=" + sigv4.EscapeQuery(query) + "&max-buckets=1000"
		}
	}
	block, err := s.get(ctx, "", settings[slices.IndexFunc(settings, func(s setting) bool { return s.name == "publicAccessBlock" })])
	if have.child("account")["publicAccessBlock"] = block; err != nil {
		return fmt.Errorf("cannot read the public access block of the account: %w", err)
	}
	neededFor := map[string][]string{
		"versioning": {"objectLock", "replication"}, "objectLock": {"versioning"}, "replication": {"versioning"},
		"lifecycle": {"versioning"}, "abac": {"tags"}, "ownership": {"acl"}, "acl": {"ownership"}, "publicAccessBlock": {"policy", "acl"},
	}
	return forEach(ctx, s, "buckets", buckets.keys(), func(ctx context.Context, name string) (err error) {
		wanted := want.child("buckets").child(name)
		for _, of := range settings {
			if want == nil || wanted.has(of.name) || slices.ContainsFunc(neededFor[of.name], wanted.has) {
				if buckets.child(name)[of.name], err = s.get(ctx, name, of); client.HasCode(err, "AccessDenied") {
					return fmt.Errorf("cannot read %s of bucket %s: %w; check your permissions and the bucket's policy, and use an https endpoint if that requires TLS. "+
						"If the policy locks you out, run 'aws s3api delete-bucket-policy --bucket %s' as root", of.name, name, err, name)
				} else if err != nil {
					return fmt.Errorf("cannot read %s of bucket %s: %w", of.name, name, err)
				}
			}
		}
		b := buckets.child(name)
		b["replication"], b[mirrorField] = splitReplication(b["replication"])
		if want == nil || wanted.has("historyDays") {
			buckets.child(name)["historyDays"], err = s.getHistoryDays(ctx, name)
		}
		return err
	})
}

func (s Store) readIAM(ctx context.Context, have object) error {
	for page := []string{"MaxItems", "500"}; ; {
		doc, err := s.iam(ctx, "GetAccountAuthorizationDetails", page...)
		for _, title := range []string{"User", "Group", "Role"} {
			for _, e := range doc.All(title+"DetailList", "member") {
				entity, failed := entityFromXML(title, e)
				have.child(strings.ToLower(title) + "s")[e.Text(title+"Name")], err = entity, cmp.Or(err, failed)
			}
		}
		for _, e := range doc.All("Policies", "member") {
			if strings.HasPrefix(e.Text("Arn"), iamARN("")) {
				managed, failed := policyFromXML(e)
				have.child("policies")[e.Text("PolicyName")], err = managed, cmp.Or(err, failed)
			}
		}
		if err != nil {
			return fmt.Errorf("cannot read the users and policies: %w", err)
		}
		if doc.Text("IsTruncated") != "true" {
			return nil
		}
		page = append(page[:2], "Marker", doc.Text("Marker"))
	}
}

func entityFromXML(title string, e *s3xml.Element) (o object, err error) {
	tags, inline := tagsAt(e, "Tags", "member"), object{}
	o = object{"path": e.Text("Path"), "tags": tags, "inlinePolicies": inline, "groups": sortedList(e.Texts("GroupList", "member")),
		"policies": sortedList(e.Texts("AttachedManagedPolicies", "member", "PolicyArn")), ownerField: tags[ownerTag]}
	delete(tags, ownerTag)
	if arn := e.Text("PermissionsBoundary", "PermissionsBoundaryArn"); arn != "" {
		o["boundary"] = arn
	}
	for _, p := range e.All(title+"PolicyList", "member") {
		if name := p.Text("PolicyName"); strings.HasPrefix(name, lockoutPrefix) {
			o[lockedField] = append(asList(o[lockedField]), name)
		} else if inline[name], err = policyAt(p, "PolicyDocument"); err != nil {
			return nil, fmt.Errorf("policy %s of %s: %w", name, e.Text("Arn"), err)
		}
	}
	if title == "Role" {
		o["description"], o["maxSessionSeconds"] = e.Text("Description"), e.Text("MaxSessionDuration")
		o["trustPolicy"], err = policyAt(e, "AssumeRolePolicyDocument")
	}
	return o, err
}

func policyFromXML(e *s3xml.Element) (o object, err error) {
	o = object{"path": e.Text("Path"), "description": e.Text("Description"), "tags": tagsAt(e, "Tags", "member")}
	var others []string
	for _, v := range e.All("PolicyVersionList", "member") {
		if v.Text("IsDefaultVersion") == "true" {
			o["document"], err = policyAt(v, "Document")
		} else {
			others = append(others, v.Text("VersionId"))
		}
	}
	slices.SortFunc(others, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	for _, id := range others {
		o[versionsField] = append(asList(o[versionsField]), id)
	}
	return o, err
}

func (s Store) readKeys(ctx context.Context, have object) error {
	return admin.ListUsers.Call(ctx, s.Admin, admin.None{}, func(u *admin.User) error {
		user, keys := have.child("users").child(u.Name), object{}
		if u.Account != config.RootName || user == nil {
			return nil
		}
		for _, k := range u.Keys {
			key := object{"secret": secretSource("KEY", k.AccessKey)}
			if keys[k.AccessKey] = key; k.Revoked || !k.Enabled && !u.Disabled {
				key["disabled"] = "true"
			}
		}
		user["keys"], user["disabled"], user[parentField] = keys, strconv.FormatBool(u.Disabled), u.Parent
		user[directoryField], user[passwordField] = u.DN, strconv.FormatBool(u.Password)
		return nil
	})
}

// secretSource returns the source of a secret in an export. Different names give different variables.
func secretSource(names ...string) object {
	variable := "SECRET"
	for _, name := range names {
		variable += "__"
		for _, c := range []byte(name) {
			if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' {
				variable += string(c)
			} else {
				variable += fmt.Sprintf("_%02X", c)
			}
		}
	}
	return object{"env": variable, "optional": "true"}
}

func (s Store) readProviders(ctx context.Context, have object) error {
	list, err := s.iam(ctx, "ListOpenIDConnectProviders")
	for _, arn := range list.Texts("OpenIDConnectProviderList", "member", "Arn") {
		e, err := s.iam(ctx, "GetOpenIDConnectProvider", "OpenIDConnectProviderArn", arn)
		if err != nil {
			return err
		}
		scheme := "https://" // IAM does not return it, and allows http only on this machine
		u, err := url.Parse(scheme + e.Text("Url"))
		if err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
			scheme = "http://"
		}
		have.child("identityProviders")[scheme+e.Text("Url")] = object{"clientIDs": sortedList(e.Texts("ClientIDList", "member")),
			"thumbprints": sortedList(e.Texts("ThumbprintList", "member")), "tags": tagsAt(e, "Tags", "member")}
	}
	return err
}

func (s Store) readLimits(ctx context.Context, have object) error {
	return admin.ListLimits.Call(ctx, s.Admin, status.LimitSubject{}, func(l *status.Limits) error {
		subject, values := have.child(l.Kind+"s").child(l.Name), object{}
		if l.Kind == "account" {
			subject = have.child("account")
		}
		for _, f := range new(limit.Set).Fields() {
			if n := l.Limits[f.Name]; n != 0 {
				values[f.Name] = formatLimit(f, n)
			}
		}
		if l.Account == config.RootName && subject != nil {
			subject["limits"] = values
		}
		return nil
	})
}

func (s Store) readTargets(ctx context.Context, have object) error {
	all, err := admin.ListEventTargets.Call(ctx, s.Admin, admin.None{})
	for _, t := range all {
		settings, secrets := object{}, object{}
		for name, value := range t.Settings {
			settings[name] = value
		}
		for _, name := range t.Secrets {
			secrets[name] = secretSource("TARGET", t.Name, name)
		}
		have.child("eventTargets")[t.Name] = object{"kind": t.Kind, "settings": settings, "secrets": secrets, "whenFull": t.WhenFull,
			"queueMax": fmt.Sprint(t.QueueMax), "maxAge": t.MaxAge, "cloudEvents": strconv.FormatBool(t.CloudEvents),
			"minioFormat": strconv.FormatBool(t.MinIOFormat)}
	}
	return err
}
