package cli

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type bucketPrivateCmd struct {
	bucketArg   `embed:""`
	yesFlag     `embed:""`
	messageFlag `embed:""`

	bucket *s3Bucket
	shown  bucketWays
}

// Help is shown under the usage line.
func (bucketPrivateCmd) Help() string {
	return "Removes each statement of the bucket's policy that allows something to everyone, ends the share links of all users, " +
		"and deletes the website configuration. It asks first, unless it only removes the statement of 'cairn bucket public'. " +
		"If the bucket uses ACLs, it also makes cairn ignore the public ones. Presigned URLs work until they expire, or their key ends."
}

func (c *bucketPrivateCmd) showPlan(ctx context.Context, d Deps) (err error) {
	if c.bucket, err = c.open(ctx, d); err != nil {
		return err
	}
	c.shown, err = c.ways(ctx, d, c.bucket)
	return err
}

func (c *bucketPrivateCmd) removal() string {
	var all []string
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	if n := c.shown.links.Links; n > 0 {
		all = append(all, fmt.Sprintf("This permanently ends %s to bucket %s.", count(n, "share link"), c.name()))
	}
	if c.shown.website != "" {
		all = append(all, fmt.Sprintf("This deletes the website configuration of bucket %s: %s", c.name(), oneLine(c.shown.website)))
	}
	others := slices.DeleteFunc(slices.Clone(c.shown.anonymous), func(s string) bool { return isOwnStatement([]byte(s)) })
	if len(others) > 0 {
		statements := oneLine(strings.Join(others, ", "))
		all = append(all, fmt.Sprintf("This removes these statements from the policy of bucket %s: %s", c.name(), statements))
	}
	return strings.Join(all, " ")
}

// Run is called by kong.
func (c *bucketPrivateCmd) Run(ctx context.Context, d Deps) error {
	w, err := c.ways(ctx, d, c.bucket) // they may have changed while the question was open
	if err != nil {
		return err
	}
	if !slices.Equal(w.anonymous, c.shown.anonymous) || w.website != c.shown.website {
		return errors.New("another client has just changed the policy or the website, so nothing was changed: run the command again")
	}
	// One way that stays open is no reason to leave the others open.
	err = errors.Join(c.closePolicy(ctx, &w), c.closeACLs(ctx, d, &w), c.closeWebsite(ctx, d, &w), c.closeLinks(ctx, d, &w))
	if err != nil {
		return err
	}
	if note := w.otherSiteNote(c.name()); note != "" {
		_, err = terminal.Fprintf(d.Stdout, "bucket %s is private at this site\n%s\n", c.name(), note)
	} else {
		_, err = terminal.Fprintf(d.Stdout, "bucket %s is private\n", c.name())
	}
	if err != nil {
		return err
	}
	return c.Flags.awaitSecondary(ctx, d)
}

func (c *bucketPrivateCmd) closePolicy(ctx context.Context, w *bucketWays) error {
	if len(w.anonymous) == 0 {
		return nil
	}
	w.policy.Statement = slices.DeleteFunc(w.policy.Statement, allowsEveryone)
	if err := c.bucket.setPolicy(ctx, w.policy); err != nil {
		return fmt.Errorf("bucket %s may still be public: %w", c.name(), err)
	}
	return nil
}

func (c *bucketPrivateCmd) closeACLs(ctx context.Context, d Deps, w *bucketWays) error {
	if !w.acls {
		return nil
	}
	w.block.IgnorePublicAcls = true
	doc, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"PublicAccessBlockConfiguration"`
		policy.PublicAccessBlock
	}{PublicAccessBlock: w.block})
	if err == nil {
		err = c.bucket.put(ctx, "publicAccessBlock", doc)
	}
	if err != nil {
		return fmt.Errorf("ACLs may still make bucket %s public: %w", c.name(), err)
	}
	fmt.Fprintln(d.Stdout, "set IgnorePublicAcls in the bucket's public access block")
	return nil
}

func (c *bucketPrivateCmd) closeWebsite(ctx context.Context, d Deps, w *bucketWays) error {
	if w.website == "" {
		return nil
	}
	if _, err := c.bucket.do(ctx, client.Request{Method: http.MethodDelete, Query: "website"}); err != nil {
		return fmt.Errorf("bucket %s may still have its website: %w", c.name(), err)
	}
	fmt.Fprintln(d.Stdout, "deleted the website configuration")
	return nil
}

func (c *bucketPrivateCmd) closeLinks(ctx context.Context, d Deps, w *bucketWays) error {
	err := w.uncounted
	switch {
	case err != nil && w.blocksLinks(policy.PublicAccessBlock{}), err == nil && w.links.Links == 0:
		return nil
	case err == nil && c.shown.links.Links == 0 && !c.Yes: // the question has not named any
		return fmt.Errorf("bucket %s has share links that were not confirmed: run the command again", c.name())
	case err == nil:
		w.links, err = c.callLinks(ctx, d, admin.RevokeLinks)
	}
	if err != nil {
		return fmt.Errorf("share links may still open bucket %s: %w. Ending them needs the admin address, cairn:GetShareLinks and "+
			"cairn:RevokeShareLinks. Without these, set RestrictPublicBuckets in the bucket's public access block", c.name(), err)
	}
	terminal.Fprintf(d.Stdout, "ended %s\n", count(w.links.Links, "share link"))
	return nil
}
