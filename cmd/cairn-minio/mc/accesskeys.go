package mc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/client"
	"cairn/storage/base/terminal"
)

// accessKeyCommands returns the commands for service accounts, which have two names.
func accessKeyCommands() []command {
	const settings = "secret-key= policy= name= description|comment= expiry= expiry-duration="
	names := func(verbs string) string {
		var all []string
		for verb := range strings.FieldsSeq(verbs) {
			all = append(all, "admin user svcacct "+verb, "admin accesskey "+verb)
		}
		return strings.Join(all, "|")
	}
	return []command{
		{names("add create"), "ALIAS [USER]", "access-key= " + settings, addKey},
		{names("edit set"), "ALIAS ACCESSKEY", settings, editKey("")},
		{names("enable"), "ALIAS ACCESSKEY", "", editKey("on")},
		{names("disable"), "ALIAS ACCESSKEY", "", editKey("off")},
		{names("list ls"), "ALIAS [USER]", "", listKeys},
		{names("info"), "ALIAS ACCESSKEY", "policy", keyInfo},
		{names("remove rm"), "ALIAS ACCESSKEY", "", changeCommand("DELETE", "delete-service-account", "accessKey", "", "Access key %s removed.")},
	}
}

// owner returns the user whose keys a command is about; "" is the caller.
func (c *call) owner() string { return cmp.Or(c.Words[1:]...) }

// keySettings returns the settings in the flags, by their names in the admin API after a prefix.
func (c *call) keySettings(prefix string) (in fields, err error) {
	in = fields{}
	set := func(name string, value any) {
		if prefix == "" {
			name = strings.ToLower(name[:1]) + name[1:]
		}
		in[prefix+name] = value
	}
	texts := map[string]string{"access-key": "AccessKey", "secret-key": "SecretKey", "name": "Name", "description": "Description"}
	for flag, name := range texts {
		if c.Value(flag) != "" {
			set(name, c.Value(flag))
		}
	}
	if c.Has("policy") {
		policy, err := c.policyFile(c.Value("policy"))
		if err != nil {
			return nil, err
		}
		set("Policy", policy)
	}
	if c.Has("expiry") || c.Has("expiry-duration") {
		at, err := c.expiry()
		if err != nil {
			return nil, err
		}
		set("Expiration", at)
	}
	return in, nil
}

func (c *call) expiry() (time.Time, error) {
	if c.Has("expiry-duration") {
		d, err := time.ParseDuration(c.Value("expiry-duration"))
		if err != nil || c.Has("expiry") {
			return time.Time{}, errors.New("specify either --expiry-duration, as in 720h, or --expiry")
		}
		return time.Now().Add(d), nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", time.RFC3339} {
		if at, err := time.ParseInLocation(layout, c.Value("expiry"), time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, fmt.Errorf("--expiry is %q: use a time such as 2030-12-31 or 2030-12-31T18:00", c.Value("expiry"))
}

// accessKey is a service account in the responses of the admin API.
type accessKey struct {
	AccessKey, SecretKey, ParentUser, AccountStatus, Name, Description, Policy string
	ImpliedPolicy                                                              bool
	Expiration                                                                 time.Time
}

func (k accessKey) expires() string {
	if k.Expiration.Unix() <= 0 {
		return "no-expiry"
	}
	return k.Expiration.UTC().Format(time.RFC3339)
}

func addKey(c *call) error {
	in, err := c.keySettings("")
	if err != nil {
		return err
	}
	if c.owner() != "" {
		in["targetUser"] = c.owner()
	}
	var out struct{ Credentials accessKey }
	if err := c.admin(adminRequest{method: "PUT", name: "add-service-account", in: in, out: &out, encrypted: true}); err != nil {
		return err
	}
	k := out.Credentials
	return c.print(fields{"accessKey": k.AccessKey, "secretKey": k.SecretKey},
		"Access Key: %s\nSecret Key: %s\nExpiration: %s", k.AccessKey, k.SecretKey, k.expires())
}

// editKey returns a command that changes the settings in the flags, and the status unless that is "".
func editKey(status string) func(*call) error {
	return func(c *call) error {
		in, err := c.keySettings("new")
		if err != nil {
			return err
		}
		if status != "" {
			in["newStatus"] = status
		}
		r := adminRequest{method: "POST", name: "update-service-account", query: client.Map{"accessKey": c.Words[1]}, in: in, encrypted: true}
		return c.do(r, "Access key %s changed.", c.Words[1])
	}
}

func listKeys(c *call) error {
	var out struct{ Accounts []accessKey }
	err := c.admin(adminRequest{method: "GET", name: "list-service-accounts", query: client.Map{"user": c.owner()},
		out: &out, encrypted: true})
	for _, k := range out.Accounts {
		err = cmp.Or(err, c.print(fields{"accessKey": k.AccessKey}, "%-20s | %s", k.AccessKey, k.expires()))
	}
	return err
}

func keyInfo(c *call) error {
	var k accessKey
	r := adminRequest{method: "GET", name: "info-service-account", query: client.Map{"accessKey": c.Words[1]}, out: &k, encrypted: true}
	if err := c.admin(r); err != nil {
		return err
	}
	if c.Has("policy") {
		if k.Policy == "" {
			return errors.New("the key has no policy of its own, and has the permissions of its user")
		}
		return terminal.NewEncoder(c.Stdout).Encode(json.RawMessage(k.Policy))
	}
	result := fields{"accessKey": c.Words[1], "parentUser": k.ParentUser, "accountStatus": k.AccountStatus, "name": k.Name,
		"description": k.Description, "impliedPolicy": k.ImpliedPolicy}
	policy := "implied"
	if !k.ImpliedPolicy && k.Policy != "" {
		policy, result["policy"] = "embedded", json.RawMessage(k.Policy)
	}
	return c.print(result, "AccessKey: %s\nParentUser: %s\nStatus: %s\nName: %s\nDescription: %s\nPolicy: %s\nExpiration: %s",
		c.Words[1], k.ParentUser, k.AccountStatus, k.Name, k.Description, policy, k.expires())
}
