package cli

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/client"
	"cairn/storage/base/terminal"
)

// bucketPolicy is a policy whose statements stay as their author wrote them.
type bucketPolicy struct {
	Version   string `json:",omitempty"`
	ID        string `json:"Id,omitempty"`
	Statement policyStatements
}

type policyStatements []json.RawMessage

// UnmarshalJSON also accepts one statement without a list.
func (s *policyStatements) UnmarshalJSON(data []byte) error {
	if data[0] == '{' {
		*s = policyStatements{slices.Clone(data)}
		return nil
	}
	return json.Unmarshal(data, (*[]json.RawMessage)(s))
}

// bucketAccess contains the settings that can open a bucket to anonymous clients.
type bucketAccess struct {
	policy    bucketPolicy
	anonymous []string // the statements of the policy that allow something to everyone, even if under a condition
	block     policy.PublicAccessBlock
	acls      bool // public ACLs of the bucket and its objects take effect, as far as its own settings decide
}

func (b *s3Bucket) access(ctx context.Context) (a bucketAccess, err error) {
	doc, err := b.do(ctx, client.Request{Method: http.MethodGet, Query: "policy"})
	if client.HasCode(err, "NoSuchBucketPolicy") {
		a.policy.Version, err = "2012-10-17", nil
	} else if err == nil {
		err = json.Unmarshal(doc, &a.policy)
	}
	if err != nil {
		return a, err
	}
	for _, s := range a.policy.Statement {
		if allowsEveryone(s) {
			a.anonymous = append(a.anonymous, string(s))
		}
	}
	if err := b.get(ctx, "publicAccessBlock", &a.block, "NoSuchPublicAccessBlockConfiguration"); err != nil {
		return a, err
	}
	var controls struct {
		Ownership string `xml:"Rule>ObjectOwnership"`
	}
	err = b.get(ctx, "ownershipControls", &controls, "OwnershipControlsNotFoundError")
	a.acls = controls.Ownership != "BucketOwnerEnforced" && !a.block.IgnorePublicAcls
	return a, err
}

// accountBlock returns the public access block of the bucket's owner, and the number of that account. A user who
// manages only a bucket may not read it, and gets a note instead of an error.
func (b *s3Bucket) accountBlock(ctx context.Context, d Deps) (block policy.PublicAccessBlock, account string, err error) {
	var acl struct {
		Owner string `xml:"Owner>ID"`
	}
	var doc []byte
	if err = b.get(ctx, "acl", &acl); err == nil {
		account = policy.AccountNumber(acl.Owner)
		control := s3Bucket{b.s3, "v20180820"} // the paths of S3 Control begin with its version
		doc, err = control.do(ctx, client.Request{Method: http.MethodGet, Key: "configuration/publicAccessBlock", Header: http.Header{"X-Amz-Account-Id": {account}}})
	}
	switch {
	case err == nil:
		err = xml.Unmarshal(doc, &block)
	case client.HasStatus(err, http.StatusNotFound): // S3 Control has its own format for error codes
		err = nil
	case client.HasStatus(err, http.StatusForbidden):
		fmt.Fprintln(d.Stderr, "note: the account may block public access. To check that, you need s3:GetBucketAcl and s3:GetAccountPublicAccessBlock in the bucket's account")
		err = nil
	}
	return block, account, err
}

// allowsEveryone is wider than policy.Policy.Public: a bucket that a whole network can read is not private.
func allowsEveryone(statement json.RawMessage) bool {
	var s struct {
		Effect                  string
		Principal, NotPrincipal any
	}
	_ = json.Unmarshal(statement, &s)         // the server has validated it
	principal, _ := json.Marshal(s.Principal) // without escape sequences
	return s.Effect == "Allow" && (s.NotPrincipal != nil || strings.Contains(string(principal), `"*"`))
}

func (b *s3Bucket) setPolicy(ctx context.Context, p bucketPolicy) error {
	if len(p.Statement) == 0 {
		_, err := b.do(ctx, client.Request{Method: http.MethodDelete, Query: "policy"})
		return err
	}
	doc, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return b.put(ctx, "policy", doc)
}

// publicSid names the statement of 'cairn bucket public'.
const publicSid = "CairnPublicRead"

func isOwnStatement(statement json.RawMessage) bool {
	var s struct {
		Sid       string
		Condition any
	}
	return json.Unmarshal(statement, &s) == nil && s.Sid == publicSid && s.Condition == nil && allowsEveryone(statement)
}

// checkGrantedPrefix rejects a --prefix that would open more than one folder.
func checkGrantedPrefix(prefix string) error {
	if prefix != "" && !strings.HasSuffix(prefix, "/") {
		return usage(fmt.Errorf("--prefix %q would also allow keys such as %q: end it with a slash", prefix, prefix+"-private/file"))
	}
	return nil
}

type bucketPublicCmd struct {
	bucketArg   `embed:""`
	Prefix      string `name:"prefix" placeholder:"PREFIX" help:"Only objects whose keys begin with this, such as downloads/."`
	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (bucketPublicCmd) Help() string {
	return `Adds a statement to the bucket's policy, or replaces the one from an earlier run. Other statements stay. Listing, writing and reading old versions still need credentials. The command never lifts a public access block.`
}

// Run is called by kong.
func (c *bucketPublicCmd) Run(ctx context.Context, d Deps) error {
	if strings.ContainsAny(c.Prefix, "*?$") {
		return usage(errors.New("--prefix cannot contain *, ? or $, which have a special meaning in policies: specify only the beginning of the keys"))
	}
	if err := checkGrantedPrefix(c.Prefix); err != nil {
		return err
	}
	b, err := c.open(ctx, d)
	if err != nil {
		return err
	}
	a, err := b.access(ctx)
	if err != nil {
		return err
	}
	if a.block.BlockPublicPolicy || a.block.RestrictPublicBuckets {
		return fmt.Errorf("bucket %s has a public access block, so nothing was changed. To lift it, run: aws s3api delete-public-access-block --bucket %[1]s", b.name)
	}
	block, account, err := b.accountBlock(ctx, d)
	if err != nil {
		return err
	}
	if block.BlockPublicPolicy || block.RestrictPublicBuckets {
		return fmt.Errorf("the account of bucket %s has a public access block, so nothing was changed. To lift it for all of its buckets, run: aws s3control delete-public-access-block --account-id %s", b.name, account)
	}
	statement, err := json.Marshal(map[string]string{
		"Sid": publicSid, "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::" + b.name + "/" + c.Prefix + "*",
	})
	if err != nil {
		return err
	}
	a.policy.Statement = append(slices.DeleteFunc(a.policy.Statement, isOwnStatement), statement)
	if err := b.setPolicy(ctx, a.policy); err != nil {
		return err
	}
	for _, other := range a.anonymous {
		if !isOwnStatement([]byte(other)) {
			terminal.Fprintf(d.Stderr, "note: this statement stays, and also allows requests without credentials: %s\n", strings.Join(strings.Fields(other), " "))
		}
	}
	if strings.HasPrefix(c.Prefix, "/") {
		fmt.Fprintln(d.Stderr, "note: keys rarely begin with a slash. Unless yours do, run the command again without it")
	}
	address := c.Flags.urlForOthers(ctx, d, b.s3)
	_, err = terminal.Fprintf(d.Stdout, "the policy now lets everyone download %s/%s/%s*\n", address, b.name, c.Prefix)
	return err
}
