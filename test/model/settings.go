package model

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/kms"
	"cairn/server/admin"
	"cairn/server/status"
)

// The operations of this file change settings that the reference does not track. None of them may break an invariant.

// reversingService is a key service that "encrypts" by reversing the bytes.
type reversingService struct{}

func openKeyService(*kms.ExternalService) (kms.Wrapper, error) { return reversingService{}, nil }

func (reversingService) Wrap(_ context.Context, _ string, text []byte) ([]byte, error) {
	text = slices.Clone(text)
	slices.Reverse(text)
	return text, nil
}

func (s reversingService) Unwrap(ctx context.Context, key string, sealed []byte) ([]byte, error) {
	return s.Wrap(ctx, key, sealed)
}

func (c *call) addKeyService(name string) error {
	return c.do("keys service add", name, "vault", "https://vault.invalid:8200", "--secret", "token=@"+c.writeFile("token", "token"))
}

func createKey(c *call) error {
	var args []string
	if c.choose(3) == 0 {
		if err := c.addKeyService("vault"); err != nil {
			return err
		}
		args = []string{"--service", "vault", "--remote", "key"}
	}
	out, err := c.site.run("keys create", args...)
	if err == nil {
		arn, _, _ := strings.Cut(out, "\n")
		c.site.kmsKeys = append(c.site.kmsKeys, arn)
	}
	return err
}

func changeKey(c *call) error {
	key, ok := pick(c, c.site.kmsKeys)
	if !ok {
		return errSkip
	}
	switch c.choose(6) {
	case 0:
		return c.do("keys rotate", key)
	case 1:
		return c.do("keys disable", key)
	case 2:
		return c.do("keys enable", key)
	case 3:
		return errors.Join(c.do("keys delete", key), c.do("keys cancel-deletion", key))
	case 4:
		return errors.Join(c.addKeyService("unused"), c.do("keys service remove", "unused"))
	}
	file, passphrase := filepath.Join(c.dir, "keys.json"), "@"+c.writeFile("passphrase", "a passphrase that is long enough")
	must(os.RemoveAll(file))
	if err := c.do("keys export", file, "--passphrase", passphrase); err != nil {
		return err
	}
	return c.do("keys import", file, "--passphrase", passphrase)
}

func encryptBucket(c *call) error {
	return c.do(oneOf(c, "encrypt start", "encrypt start", "encrypt stop"), c.Bucket)
}

// try may run while the store has a public URL that no machine can reach.
func try(c *call) error {
	if c.choose(2) == 0 {
		return c.do("try")
	}
	const public = "http://public.invalid"
	if err := c.do("public-url", public); err != nil {
		return err
	}
	var got admin.PublicURL
	err := c.site.runJSON(&got, "public-url")
	if err == nil && got.URL != public {
		c.refute(AccessLost, "%s gives its clients the URL %q instead of %s", c.site.name, got.URL, public)
	}
	return errors.Join(err, c.do("try"), c.do("public-url", "--remove"))
}

func switchAuditTrail(c *call) error {
	if c.choose(3) == 0 {
		return c.do("audit stop")
	}
	return c.do("audit start", "--file")
}

const eventTarget = "hook"

func (c *call) addEventTarget(name string) error {
	return c.do("events target add", name, "webhook", "--set", "url=https://hook.invalid/", "--replace")
}

func changeEvents(c *call) error {
	switch c.choose(4) {
	case 0:
		return errors.Join(c.do("events target test", eventTarget), c.do("events replay", eventTarget, "--from", "begin"),
			c.do("events discard", eventTarget))
	case 1:
		_, err := c.site.send(request{method: http.MethodPut, bucket: c.Bucket, query: query("notification", ""), body: []byte("<NotificationConfiguration/>")})
		return errors.Join(err, c.do("alarms tell"), c.do("events target remove", eventTarget, "--force"))
	}
	return c.sendEventsTo(eventTarget)
}

func (c *call) sendEventsTo(target string) error {
	if err := c.addEventTarget(target); err != nil {
		return err
	}
	return c.site.configureBucket(c.Bucket, "notification", fmt.Sprintf("<NotificationConfiguration><QueueConfiguration>"+
		"<Queue>arn:aws:sqs:us-east-1:000000000000:%s</Queue><Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>"+
		"</QueueConfiguration></NotificationConfiguration>", target))
}

func handleAlarms(c *call) error {
	var all status.Alarms
	if err := errors.Join(c.addEventTarget(eventTarget), c.do("alarms tell", eventTarget), c.site.runJSON(&all, "alarms list")); err != nil {
		return err
	}
	for _, a := range filter(all.Alarms, func(a status.Alarm) bool { return a.Ended == nil }) {
		if err := errors.Join(c.do("alarms acknowledge", a.ID), c.do("alarms silence", a.ID)); err != nil {
			return err
		}
	}
	return nil
}

func pauseMoves(c *call) error { return c.do(oneOf(c, "cluster pause", "cluster resume")) }

func rotateAuthority(c *call) error {
	if !c.site.layout.cluster {
		return errSkip
	}
	// The manual demands a new copy of the nodes' files afterwards.
	c.site.snapshot, c.site.backup = savepoint{}, savepoint{}
	return c.do("cluster rotate-ca")
}

// ranges returns the metadata groups of objects.
func (s *site) ranges() []status.Group {
	st, err := s.status()
	if err != nil {
		return nil
	}
	return filter(st.Groups, func(g status.Group) bool { return g.Role == "range" })
}

// split splits a range in the middle. Only the node that leads it can do that.
func split(c *call) (err error) {
	g, ok := pick(c, c.site.ranges())
	if !ok {
		return errSkip
	}
	for _, m := range c.site.running() {
		if _, err = m.run("cluster split", strconv.FormatUint(g.ID, 10)); err == nil {
			break
		}
	}
	return err
}

// awaitMerge waits until two idle ranges have merged.
func awaitMerge(c *call) error {
	before := len(c.site.ranges())
	if before < 2 {
		return errSkip
	}
	if !eventually(2*mergeAfter, func() bool { n := len(c.site.ranges()); return n > 0 && n < before }) {
		return errors.New("no ranges have merged")
	}
	return nil
}

// disableEncryption restarts a site so that new buckets store plain objects, which only checksums protect.
func disableEncryption(c *call) error {
	c.site.plainObjects = true
	for _, m := range c.site.machines {
		m.stop()
	}
	return settle(c)
}
