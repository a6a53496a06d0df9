package console

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/console/links"
	"cairn/storage/base/errs"
)

// Links stores share links: *links.Store.
type Links interface {
	Create(ctx context.Context, by sigv4.Keys, l links.Link, lasts time.Duration) (links.Link, string, error)
	List(ctx context.Context, by sigv4.Keys, scope links.Scope) ([]links.Link, error)
	Revoke(ctx context.Context, by sigv4.Keys, scope links.Scope, id string) error
	Renew(ctx context.Context, by sigv4.Keys) error
	Preview(ctx context.Context, by sigv4.Keys) (sigv4.Keys, error)
	Open(ctx context.Context, token string) (links.Link, sigv4.Keys, error)
}

// createLinkRequest is the body of POST api/links.
type createLinkRequest struct {
	Bucket  string    `json:"bucket"`
	Key     string    `json:"key"` // of a file, or the prefix of a folder
	Folder  bool      `json:"folder"`
	Version string    `json:"version"`
	Until   time.Time `json:"until"`
}

// linkView is a link as its creator sees it.
type linkView struct {
	ID        string    `json:"id"`
	Bucket    string    `json:"bucket"`
	Key       string    `json:"key"`
	Folder    bool      `json:"folder,omitempty"`
	Created   time.Time `json:"created"`
	Until     time.Time `json:"until"`
	By        string    `json:"by"`
	Suspended bool      `json:"suspended,omitempty"`
	Renewed   time.Time `json:"renewed,omitzero"`
	Path      string    `json:"path,omitempty"` // of a new link, relative to the console's address; unknown later
}

func newLinkView(l *links.Link) linkView {
	return linkView{ID: l.ID, Bucket: l.Bucket, Key: l.Key, Folder: l.Folder, Created: l.Created, Until: l.Until, By: l.By, Suspended: l.Suspended,
		Renewed: l.Renewed}
}

// renewLinks follows a sign-in at an identity provider, which its failure must not prevent.
func (c *console) renewLinks(ctx context.Context, t Ticket) {
	if c.cfg.Links == nil {
		return
	}
	if err := c.cfg.Links.Renew(ctx, sigv4.Keys{AccessKey: t.AccessKey, Token: t.Token}); err != nil {
		c.cfg.Logger.Warn("cannot renew share links", "err", err)
	}
}

// linkParams names a link in an event. It omits the secret, if a client has sent the whole token.
func linkParams(token string) [][2]string { return [][2]string{{"linkId", links.IDOf(token)}} }

// writeLinkError responds with an error of Links.
func writeLinkError(w http.ResponseWriter, err error) {
	switch errs.KindOf(err) {
	case errs.NotFound:
		refuse(w, http.StatusNotFound, detail(err))
	case errs.EntityTooLarge, errs.NotImplemented:
		refuse(w, http.StatusConflict, detail(err))
	default:
		fail(w, err)
	}
}

func (c *console) createLink(w http.ResponseWriter, r *http.Request, p *Person) {
	w, event := c.withAudit(w, r, "CreateShareLink", p)
	var in createLinkRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		refuse(w, http.StatusBadRequest, "specify a file or a folder and an expiration date")
		return
	}
	l := links.Link{Bucket: in.Bucket, Key: in.Key, Folder: in.Folder, Version: in.Version, By: p.ARN}
	l.Normalize()
	event.Bucket, event.Key = l.Bucket, l.Key
	keys, err := c.cfg.Links.Preview(r.Context(), p.Keys)
	if err != nil {
		writeLinkError(w, err)
		return
	}
	if err := c.checkReadable(r, &Person{Keys: keys}, &l); err != nil {
		why := "A link can show only what you can open yourself: " + err.Message
		if err.Status == http.StatusNotFound {
			why = "This file or its bucket does not exist. Reload the page."
		}
		if err.Status == http.StatusForbidden && c.checkReadable(r, p, &l) == nil {
			why = "You can’t share this, because public access is blocked, or a policy denies cairn:CreateShareLink or presigned URLs. " +
				"Ask an administrator."
		}
		refuse(w, err.Status, why)
		return
	}
	l, token, err := c.cfg.Links.Create(r.Context(), p.Keys, l, in.Until.Sub(c.cfg.Now()))
	if err != nil {
		writeLinkError(w, err)
		return
	}
	event.Params = [][2]string{{"linkId", l.ID}, {"folder", strconv.FormatBool(l.Folder)}, {"until", l.Until.Format(time.RFC3339)}}
	out := newLinkView(&l)
	out.Path = "link/" + token
	answer(w, http.StatusOK, out)
}

// checkReadable checks that a visitor may read what a link is to show, so that no one sends a link that opens nothing.
func (c *console) checkReadable(r *http.Request, p *Person, in *links.Link) *client.Error {
	var k client.Recorder
	switch {
	case in.Folder:
		c.callS3(&k, r, p, http.MethodGet, in.Bucket, "", client.ListQuery{Prefix: in.Key, MaxKeys: 1}.Encode(), http.Header{}, nil, 0)
	case in.Version != "":
		c.callS3(&k, r, p, http.MethodHead, in.Bucket, in.Key, "versionId="+sigv4.EscapeQuery(in.Version), http.Header{}, nil, 0)
	default:
		c.callS3(&k, r, p, http.MethodHead, in.Bucket, in.Key, "", http.Header{}, nil, 0)
	}
	if k.Status < http.StatusBadRequest {
		return nil
	}
	return &client.Error{Status: k.Status, Message: http.StatusText(k.Status)}
}

// linkScope returns whose links a user may manage with an action.
func (c *console) linkScope(r *http.Request, p *Person, action string) (links.Scope, error) {
	if c.cfg.Rights == nil {
		return links.Own, nil
	}
	switch may, err := c.cfg.Rights.Allowed(r.Context(), c.caller(r, p), []PermissionQuery{{Action: action}, {Action: action, OwnAccount: true}}); {
	case err != nil:
		return links.Own, err
	case may[0]:
		return links.OfStore, nil
	case may[1]:
		return links.OfAccount, nil
	}
	return links.Own, nil
}

func (c *console) listLinks(w http.ResponseWriter, r *http.Request, p *Person) {
	w, _ = c.withAudit(w, r, "ListShareLinks", p)
	scope, err := c.linkScope(r, p, "cairn:GetShareLinks")
	var all []links.Link
	if err == nil {
		all, err = c.cfg.Links.List(r.Context(), p.Keys, scope)
	}
	if err == nil && scope != links.Own && !p.Root {
		all, err = c.hideLinkedNames(r, p, all)
	}
	if err != nil {
		writeLinkError(w, err)
		return
	}
	out := []linkView{}
	for i := range all {
		out = append(out, newLinkView(&all[i]))
	}
	answer(w, http.StatusOK, out)
}

func (c *console) revokeLink(w http.ResponseWriter, r *http.Request, p *Person) {
	w, event := c.withAudit(w, r, "RevokeShareLink", p)
	event.Params = linkParams(r.PathValue("id"))
	scope, err := c.linkScope(r, p, "cairn:RevokeShareLinks")
	if err == nil {
		err = c.cfg.Links.Revoke(r.Context(), p.Keys, scope, r.PathValue("id"))
	}
	if err != nil {
		writeLinkError(w, err)
		return
	}
	answer(w, http.StatusOK, struct{}{})
}
