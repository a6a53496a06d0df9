package settings

import (
	"context"
	"encoding/json"
	"strings"

	"cairn/s3api/minio/miniopolicy"
	"cairn/server/replication/site"
)

const addByHand = "add each key with 'cairn user create NAME --bucket BUCKET --read-write --access-key KEY --secret-key-file FILE'"

// readOwnKey returns the only identity that a store without an export reveals: the key of the import. Its permissions
// are unknown, so it gets the buckets that it can list, and no administration.
func readOwnKey(ctx context.Context, link *site.Link, product string) (*accounts, error) {
	list, _, err := listBuckets(ctx, link)
	if err != nil {
		return nil, err
	}
	where := map[string]string{
		AWS:       "AWS does not reveal secret keys",
		Garage:    "Garage does not show keys at its S3 endpoint ('garage key list' does)",
		SeaweedFS: "SeaweedFS does not show keys at its S3 endpoint ('s3.configure' in 'weed shell' does)",
	}[product]
	if where == "" {
		where = "the old store does not export its users"
	}
	a, key := newAccounts(), link.Site.AccessKey
	a.guessed = true
	a.skip(kindUsers, "others", where+": "+addByHand)
	if link.Site.SessionToken != "" { // a temporary key must not become a permanent one
		return a, nil
	}
	name := "imported-" + key
	a.policies[name] = bucketsPolicy(list.Names, "s3:*")
	a.remarks[key] = []string{"its permissions in the old store are unknown: in cairn, it has full access to the buckets that it can list there"}
	if product == AWS { // a key for reading is common there
		a.remarks[key] = append(a.remarks[key], "it is disabled until you run 'cairn user enable "+key+"'")
	}
	a.users = []miniopolicy.User{{Name: key, Secret: link.Site.SecretKey, Disabled: product == AWS, Policies: []string{name}}}
	return a, nil
}

// bucketsPolicy returns a document of MinIO that allows actions in buckets.
func bucketsPolicy(buckets []string, actions ...string) []byte {
	resources := []string{}
	for _, name := range buckets {
		if isPlainName(name) {
			resources = append(resources, "arn:aws:s3:::"+name+"/*")
		}
	}
	doc, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": map[string]any{"Effect": "Allow", "Action": actions, "Resource": resources}}) // only texts
	return doc
}

// isPlainName reports whether a name from the old store means only itself in a policy.
func isPlainName(name string) bool { return name != "" && !strings.ContainsAny(name, "*?$/") }
