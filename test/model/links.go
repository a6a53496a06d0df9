package model

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"time"
)

// The names of the operations that need the console, which otherwise would only slow down each start.
const (
	shareOperation          = "share"
	signInOperation         = "sign-in-without-majority"
	bucketCommandsOperation = "bucket-commands"
)

func (m *machine) consoleAddress() string {
	if !m.site.world.consoles {
		return `"off"`
	}
	return m.host + ":9003"
}

// browser is a client of the console of one machine.
type browser struct {
	http.Client
	host string
}

func (m *machine) newBrowser() *browser {
	jar, err := cookiejar.New(nil)
	must(err)
	return &browser{host: m.consoleAddress(), Jar: jar, Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return m.site.clientHost.Dial(ctx, addr) },
	}}
}

func (b *browser) send(method, path, body string) ([]byte, error) {
	req, err := http.NewRequest(method, "http://"+b.host+"/"+path, strings.NewReader(body))
	must(err)
	req.Header.Set("X-Cairn-Console", "1")
	resp, err := b.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode/100 != 2 {
		return nil, &s3Error{status: resp.StatusCode, Message: string(text)}
	}
	return text, err
}

func (c *call) signIn(accessKey, secretKey string) (*browser, error) {
	m, ok := pick(c, c.site.running())
	if !ok {
		return nil, errSkip
	}
	b := m.newBrowser()
	_, err := b.send(http.MethodPost, "api/session", fmt.Sprintf(`{"name":%q,"secret":%q}`, accessKey, secretKey))
	return b, err
}

// signInWithoutMajority checks that the console of the last running node admits only root, shows only the status, and
// ends that session with the outage.
func signInWithoutMajority(c *call) error {
	s := c.site
	if !s.calm() || len(s.machines) < 3 {
		return errSkip
	}
	for _, m := range s.running()[1:] {
		m.stop()
	}
	time.Sleep(time.Minute) // until the lease has ended
	refused := map[string]string{s.root.AccessKey: "a wrong secret key"}
	for _, g := range c.ref.grants {
		refused[g.accessKey] = g.secretKey
	}
	for _, accessKey := range sortedKeys(refused) {
		if _, err := c.signIn(accessKey, refused[accessKey]); err == nil {
			c.violate(AccessReturned, "%s signs in to %s without a majority", accessKey, s.name)
		}
	}
	const view = "api/admin/v1/status"
	b, err := c.signIn(s.root.AccessKey, s.root.SecretKey)
	if err == nil {
		_, err = b.send(http.MethodGet, view, "")
	}
	if err != nil {
		c.violate(AccessLost, "root does not see the status of %s without a majority: %v", s.name, err)
	}
	if _, err := b.send(http.MethodGet, "api/admin/v1/workers", ""); err == nil {
		c.violate(AccessReturned, "a sign-in to %s without a majority gives more than the status", s.name)
	}
	s.startAndWait()
	if !eventually(time.Minute, func() bool { _, err := b.send(http.MethodGet, view, ""); return err != nil }) {
		c.violate(AccessReturned, "a sign-in to %s without a majority outlasts the outage", s.name)
	}
	return nil
}

// share lets a user create a link to its bucket, and visits it, so that the node has its credentials in memory.
func share(c *call) error {
	g, ok := c.pickUser(accessRevoked)
	if !ok {
		return errSkip
	}
	b, err := c.signIn(g.accessKey, g.secretKey)
	if err != nil {
		return err
	}
	text, err := b.send(http.MethodPost, "api/links", fmt.Sprintf(`{"bucket":%q,"folder":true,"until":%q}`, g.bucket, time.Now().AddDate(0, 6, 0).Format(time.RFC3339)))
	if err != nil {
		return err
	}
	link := &shareLink{site: c.site.name}
	must(json.Unmarshal(text, link))
	g.links = append(g.links, link)
	_, err = b.send(http.MethodGet, link.Path, "")
	return err
}

// revokeLink lets root revoke the link of a user.
func revokeLink(c *call) error {
	var all []*shareLink
	for _, g := range c.ref.grants {
		all = append(all, g.linksOf(c.site.name)...)
	}
	link, ok := pick(c, all)
	if !ok {
		return errSkip
	}
	b, err := c.signIn(c.site.root.AccessKey, c.site.root.SecretKey)
	if err != nil {
		return err
	}
	if _, err = b.send(http.MethodDelete, "api/links/"+link.ID, ""); err == nil {
		link.ended = known(true)
	}
	return err
}

// shareBucket lets root create a link to a bucket that the reference does not know. It returns a function that reports
// whether any node serves it.
func (c *call) shareBucket(bucket string) (works func() bool) {
	var link shareLink
	if b, err := c.signIn(c.site.root.AccessKey, c.site.root.SecretKey); err == nil {
		until := time.Now().AddDate(0, 6, 0).Format(time.RFC3339)
		if text, err := b.send(http.MethodPost, "api/links", fmt.Sprintf(`{"bucket":%q,"folder":true,"until":%q}`, bucket, until)); err == nil {
			must(json.Unmarshal(text, &link))
		}
	}
	return func() bool {
		return link.Path != "" && slices.ContainsFunc(c.site.running(), func(m *machine) bool {
			_, err := m.newBrowser().send(http.MethodGet, link.Path, "")
			return err == nil
		})
	}
}

// auditLinks checks that no machine serves a link that has ended, or whose creator is revoked.
func (s *site) auditLinks(g *grant) {
	for _, link := range g.links {
		ended := link.ended.value && !s.world.ref.everMirrored // a primary can replace the state of its creator
		if !ended && g.on(s.name).value != accessRevoked {
			continue
		}
		for _, m := range s.running() {
			if _, err := m.newBrowser().send(http.MethodGet, link.Path, ""); err == nil {
				s.world.violate(AccessReturned, "a link of %v shows %s at %s, although the link or the user was revoked", g, g.bucket, m.name)
			}
		}
	}
}
