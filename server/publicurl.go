package server

import (
	"context"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/admin"
	"cairn/storage/base/errs"
)

const (
	// publicURLKey is the row with the public URL. A secondary store does not get it, because it has its own address.
	publicURLKey = "store/url"
	publicURLMax = 300
	// publicURLWait is how long a new key or a page of the console waits for that row.
	publicURLWait = 2 * time.Second
)

type publicURLRow struct {
	URL string `json:"url"`
}

func (s *Server) publicURLHandlers() []admin.Handler {
	return []admin.Handler{admin.GetPublicURL.Handle(admin.NoRequest(s.getPublicURL)), admin.SetPublicURL.Handle(s.setPublicURL)}
}

func (s *Server) getPublicURL(ctx context.Context) (out admin.PublicURL, err error) {
	if s.core.IsDrill() { // the URL is the original's
		return out, nil
	}
	err = s.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		row, err := rows.GetOrNew[publicURLRow](rows.New(r, "public URL"), publicURLKey)
		if err == nil {
			out.URL = row.URL
		}
		return err
	})
	return out, err
}

// publicURL returns "" if the store has none, or cannot read it now: the console must also work without a majority.
func (s *Server) publicURL(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, publicURLWait)
	defer cancel()
	public, err := s.getPublicURL(ctx)
	if err != nil {
		return ""
	}
	return public.URL
}

func (s *Server) setPublicURL(ctx context.Context, in *admin.PublicURL) (out admin.PublicURL, err error) {
	addAuditParam(ctx, "url", errs.Clip(in.URL))
	if in.URL != "" {
		if out.URL, err = parsePublicURL(in.URL); err != nil {
			return out, err
		}
	}
	return out, rows.Change(ctx, s.core.Meta, "public URL", func(t *rows.Tx) error {
		if out.URL == "" {
			return t.Remove(publicURLKey)
		}
		return t.Put(publicURLKey, &publicURLRow{out.URL})
	})
}

// parsePublicURL returns the URL as browsers send its host, because signatures cover that.
func parsePublicURL(text string) (string, error) {
	u, err := url.Parse(strings.TrimRight(strings.TrimSpace(text), "/"))
	if err != nil || len(text) > publicURLMax || !isOrigin(u) {
		return "", errs.New(errs.InvalidArgument, "", "",
			"the public URL must have only a scheme, a host and an optional port, as in https://s3.example.com")
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), defaultPort), nil
}

func isOrigin(u *url.URL) bool {
	if strings.HasSuffix(u.Host, ":"+u.Port()) {
		if port, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || port == 0 {
			return false
		}
	}
	const hostCharacters = "abcdefghijklmnopqrstuvwxyz0123456789._-:"
	host := strings.ToLower(u.Hostname())
	usable := host != "" && strings.Trim(host, hostCharacters) == "" && !net.ParseIP(host).IsUnspecified()
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	onlyHost := u.User == nil && u.Path+u.RawQuery+u.Fragment == ""
	return usable && isHTTP && onlyHost
}
