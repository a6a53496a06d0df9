package settings

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/directory"
	"cairn/s3api/client"
	"cairn/s3api/minio/miniopolicy"
	"cairn/server/replication/site"
)

// export is the content of the zip file in which MinIO and RustFS export their identities. Each file is a JSON object
// with an entry for each name.
type export struct {
	policies map[string]json.RawMessage
	users    map[string]struct{ SecretKey, Status string }
	groups   map[string]struct {
		Status  string
		Members []string
	}
	services                       map[string]json.RawMessage
	ofUsers, ofGroups, ofFederated map[string]struct{ Policy string } // names of policies, separated by commas
}

// readExport reads the identities of a store whose admin API begins with /prefix.
func readExport(ctx context.Context, link *site.Link, prefix string) (*accounts, error) {
	a := newAccounts()
	body, refused, err := adminGet(ctx, link, prefix+"/admin/v3/export-iam", "")
	if e := client.AsError(err); e != nil && strings.Contains(e.Message, "empty actions not allowed") {
		return nil, errors.New("MinIO cannot export its users while one of its policies has NotAction: replace that policy there ('mc admin policy ls'), or import with --no-users")
	}
	if err != nil {
		return nil, err
	}
	if refused != "" {
		a.skip(kindUsers, allUsers, refused+": import with the root key of the old store, and upgrade a MinIO from before July 2022")
		return a, nil
	}
	e, err := unzip(body)
	if err != nil {
		return nil, fmt.Errorf("cannot read the users that the old store exports: %w", err)
	}
	e.convert(a)
	// The export does not contain root. Any other key that may export it is in the export, or needs a session token.
	key := link.Site.AccessKey
	if _, isUser := e.users[key]; isUser || e.services[key] != nil || link.Site.SessionToken != "" {
		a.skip(kindUser, "root", "the old store does not export its root key: import with that key if clients use it")
	} else {
		a.users = append(a.users, miniopolicy.User{Name: key, Secret: link.Site.SecretKey, Policies: []string{administrator}})
	}
	return a, nil
}

// unzip reads an export. Its errors contain nothing from the files, because those contain secrets.
func unzip(body []byte) (*export, error) {
	z, err := zip.NewReader(bytes.NewReader(body), int64(len(body)))
	if err != nil {
		return nil, err
	}
	e := &export{}
	for name, into := range map[string]any{
		"policies": &e.policies, "users": &e.users, "groups": &e.groups, "svcaccts": &e.services,
		"user_mappings": &e.ofUsers, "group_mappings": &e.ofGroups, "stsuser_mappings": &e.ofFederated,
	} {
		f, err := z.Open("iam-assets/" + name + ".json")
		if err != nil && name == "stsuser_mappings" {
			continue
		} else if err != nil { // an export that fails midway is still a valid zip file
			return nil, err
		}
		text, err := io.ReadAll(io.LimitReader(f, bytesMax))
		_ = f.Close() // it only reads
		if err != nil || json.Unmarshal(text, into) != nil {
			return nil, fmt.Errorf("%s.json is malformed, or has more than %d bytes", name, bytesMax)
		}
	}
	return e, nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func policyNames(list string) (names []string) {
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}

func isEnabled(status string) bool { return status == "enabled" || status == "on" }

func (e *export) convert(a *accounts) {
	for name, doc := range e.policies {
		a.policies[name] = doc
	}
	groupsOf := map[string][]string{}
	for _, name := range sortedKeys(e.groups) {
		g := e.groups[name]
		a.groups = append(a.groups, miniopolicy.Group{Name: name, Disabled: !isEnabled(g.Status), Policies: policyNames(e.ofGroups[name].Policy)})
		for _, user := range g.Members {
			groupsOf[user] = append(groupsOf[user], name)
		}
	}
	for _, name := range sortedKeys(e.users) {
		u := e.users[name]
		a.users = append(a.users, miniopolicy.User{Name: name, Secret: u.SecretKey, Disabled: !isEnabled(u.Status), Policies: policyNames(e.ofUsers[name].Policy), Groups: groupsOf[name]})
	}
	for _, key := range sortedKeys(e.services) {
		if s, ok := serviceAccount(key, e.services[key]); ok {
			a.services = append(a.services, s)
			a.ldap.addParent(e.services[key])
		} else {
			a.skip(kindService, key, "cairn does not understand its entry in the export")
		}
	}
	const federated = "it belongs to an identity provider: give it a role in cairn"
	for _, name := range sortedKeys(e.ofFederated) {
		if directory.IsDN(name) {
			a.ldap.users[name] = policyNames(e.ofFederated[name].Policy)
		} else {
			a.skip(kindUser, name, federated)
		}
	}
	for _, name := range sortedKeys(e.ofGroups) {
		if _, own := e.groups[name]; !own && directory.IsDN(name) {
			a.ldap.groups[name] = policyNames(e.ofGroups[name].Policy)
		} else if !own {
			a.skip(kindGroup, name, federated)
		}
	}
}

func serviceAccount(key string, entry json.RawMessage) (s miniopolicy.ServiceAccount, ok bool) {
	var in struct {
		Parent, SecretKey, Status, Name, Description string
		SessionPolicy                                json.RawMessage
		Expiration                                   time.Time
		Claims                                       struct {
			Kind string `json:"sa-policy"`
		}
	}
	if json.Unmarshal(entry, &in) != nil || in.Parent == "" {
		return s, false
	}
	s = miniopolicy.ServiceAccount{AccessKey: key, Secret: in.SecretKey, Parent: in.Parent, Disabled: !isEnabled(in.Status), Name: in.Name, Description: in.Description}
	if in.Expiration.Unix() > 0 { // 1970 means never
		s.Expires = in.Expiration
	}
	if text := string(in.SessionPolicy); text != "null" {
		s.Policy = text
	}
	return s, s.Policy != "" || in.Claims.Kind != "embedded-policy"
}
