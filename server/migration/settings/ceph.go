package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/minio/miniopolicy"
	"cairn/server/replication/site"
)

// cephUser is a user as Ceph's admin API returns it.
type cephUser struct {
	Suspended json.RawMessage // a number or a boolean
	OpMask    string          `json:"op_mask"`
	Account   string          `json:"account_id"`
	Keys      []struct {
		User      string
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
		Active    *bool
	}
}

// cephGet reads a JSON document from Ceph's admin API.
func cephGet(ctx context.Context, link *site.Link, path, uid string, into any) (refused string, err error) {
	query := "format=json"
	if uid != "" {
		query += "&uid=" + sigv4.EscapeQuery(uid)
	}
	body, refused, err := adminGet(ctx, link, "admin/"+path, query)
	if err == nil && refused == "" && json.Unmarshal(body, into) != nil {
		refused = "cairn does not understand the response of /admin/" + path
	}
	return refused, err
}

// readCeph reads the users of Ceph. A user owns buckets there, and can have many keys. It becomes a group whose policy
// allows those buckets, and each key becomes a member.
func readCeph(ctx context.Context, link *site.Link) (*accounts, error) {
	var uids []string
	refused, err := cephGet(ctx, link, "metadata/user", "", &uids)
	if err != nil {
		return nil, err
	}
	if refused != "" {
		a, err := readOwnKey(ctx, link, Ceph)
		if err == nil {
			a.items[0].Why = refused + ": give the user the capabilities metadata=read, users=read and buckets=read"
		}
		return a, err
	}
	a := newAccounts()
	for _, uid := range slices.Sorted(slices.Values(uids)) {
		var u cephUser
		var buckets []string
		refused, err := cephGet(ctx, link, "user", uid, &u)
		if err == nil && refused == "" {
			refused, err = cephGet(ctx, link, "bucket", uid, &buckets)
		}
		switch {
		case err != nil:
			return nil, err
		case refused != "":
			a.skip(kindUser, uid, refused)
		case strings.Contains(uid, "$") || u.Account != "":
			a.skip(kindUser, uid, "it belongs to a tenant or an account: "+addByHand)
		default:
			u.convert(a, uid, buckets)
		}
	}
	return a, nil
}

func (u *cephUser) convert(a *accounts, uid string, buckets []string) {
	remarks, actions := []string{"it can use the buckets that " + uid + " owns, but cannot create others"}, []string{"s3:*"}
	disabled := string(u.Suspended) != "0" && string(u.Suspended) != "false"
	if !strings.Contains(u.OpMask, "read") {
		disabled, remarks = true, append(remarks, "it is disabled, because it cannot read in the old store")
	} else if !strings.Contains(u.OpMask, "write") || !strings.Contains(u.OpMask, "delete") {
		actions, remarks = []string{"s3:Get*", "s3:List*"}, append(remarks, "it can only read, because its operations are limited to "+u.OpMask)
	}
	name := "ceph-" + uid
	a.policies[name] = bucketsPolicy(buckets, actions...)
	a.groups = append(a.groups, miniopolicy.Group{Name: name, Policies: []string{name}})
	for _, k := range u.Keys {
		if k.User != uid {
			a.skip(kindUser, k.AccessKey, fmt.Sprintf("it belongs to the subuser %s: %s", k.User, addByHand))
			continue
		}
		a.users = append(a.users, miniopolicy.User{Name: k.AccessKey, Secret: k.SecretKey, Disabled: disabled || k.Active != nil && !*k.Active, Groups: []string{name}})
		a.remarks[k.AccessKey] = remarks
	}
}
