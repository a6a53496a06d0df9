package mail

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"
)

// OAuth contains the settings with which an application gets tokens for a mailbox, with OAuth client credentials (RFC
// 6749, 4.4). Microsoft 365 does not accept passwords.
type OAuth struct {
	TokenURL     string // such as https://login.microsoftonline.com/TENANT/oauth2/v2.0/token
	ClientID     string
	ClientSecret string
	Scope        string // such as https://outlook.office365.com/.default
}

func (o *OAuth) validate() error {
	u, err := url.Parse(o.TokenURL)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u.Hostname())) {
		return errors.New("mail: the address for OAuth's tokens is no URL with https")
	}
	if o.ClientID == "" || o.ClientSecret == "" {
		return errors.New("mail: OAuth needs the id and the secret of a client")
	}
	return nil
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// tokens caches a token until it expires.
type tokens struct {
	conf   OAuth
	client *http.Client

	turn *semaphore.Weighted // held while a token is requested; it protects the other fields
	now  string
	ends time.Time
}

func newTokens(o OAuth, timeout time.Duration) *tokens {
	return &tokens{conf: o, turn: semaphore.NewWeighted(1), client: &http.Client{
		Timeout: timeout, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the secret is only for this server
	}}
}

const (
	tokenBytesMax = 64 << 10
	tokenSpare    = time.Minute // a token is not used within this time before it expires
)

func (t *tokens) forget(ctx context.Context, token string) {
	if t.turn.Acquire(ctx, 1) != nil {
		return // the next login that fails with the token forgets it
	}
	defer t.turn.Release(1)
	if t.now == token {
		t.now = ""
	}
}

func (t *tokens) get(ctx context.Context) (string, error) {
	if err := t.turn.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer t.turn.Release(1)
	if t.now != "" && time.Now().Before(t.ends) {
		return t.now, nil
	}
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {t.conf.ClientID}, "client_secret": {t.conf.ClientSecret}}
	if t.conf.Scope != "" {
		form.Set("scope", t.conf.Scope)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.conf.TokenURL, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Accept", "application/json")
	began := time.Now()
	resp, err := t.client.Do(r)
	if err != nil {
		return "", fmt.Errorf("asking for a token: %w", err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, tokenBytesMax))
	if err != nil {
		return "", fmt.Errorf("asking for a token: %w", err)
	}
	var said struct {
		Token       string      `json:"access_token"`
		Lasts       json.Number `json:"expires_in"` // seconds
		Error       string      `json:"error"`
		Description string      `json:"error_description"`
	}
	if err := json.Unmarshal(text, &said); err != nil || resp.StatusCode != http.StatusOK || said.Token == "" {
		return "", fmt.Errorf("asking %s for a token: status %d, %s", r.URL.Host, resp.StatusCode, clean(strings.TrimSpace(said.Error+" "+said.Description)))
	}
	lasts, err := said.Lasts.Int64()
	if err != nil { // the server may omit it
		lasts = 0
	}
	t.now, t.ends = said.Token, began.Add(time.Duration(lasts)*time.Second-tokenSpare)
	return t.now, nil
}
