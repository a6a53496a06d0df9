package sts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// redeemsMax limits how many codes are redeemed at the same time, because each invalid code causes requests to the
// provider.
const redeemsMax = 16

// Codes lets users sign in at identity providers with a browser, by the authorization code flow of OpenID Connect. The
// result is a token for AssumeRoleWithWebIdentity, which checks its signature and all its claims.
type Codes struct {
	roles     Roles
	providers *providers
	places    chan struct{}
}

// NewCodes returns Codes. It uses Roles, Authorities, Proxy, Now and Logger of cfg.
func NewCodes(cfg Config) *Codes {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Codes{roles: cfg.Roles, providers: newProviders(cfg), places: make(chan struct{}, redeemsMax)}
}

// Client identifies this application to an identity provider.
type Client struct {
	Issuer string // the provider
	Role   string // ARN of a role in the account in which the provider is registered
	ID     string // "": the first registered one
	Secret string // "": it has none
}

// SignIn returns the URL where a browser signs in. params are the request parameters that the caller is responsible
// for. NotFound: the role or the provider is not registered. Unavailable: the provider does not respond.
func (c *Codes) SignIn(ctx context.Context, of Client, params url.Values) (string, error) {
	provider, is, err := c.find(ctx, &of)
	if err != nil {
		return "", err
	}
	at, err := url.Parse(is.SignIn)
	if err != nil || at.Scheme != "https" {
		return "", errs.Newf(errs.Unavailable, "sign in", provider.URL, "it has people sign in at %q", is.SignIn)
	}
	ask := at.Query()
	maps.Copy(ask, params)
	ask.Set("response_type", "code")
	ask.Set("client_id", of.ID)
	at.RawQuery = ask.Encode()
	return at.String(), nil
}

// Redeem exchanges a code for a token and further claims. params are the request parameters except the client.
// AccessDenied: the provider rejects the code.
func (c *Codes) Redeem(ctx context.Context, of Client, params url.Values) (token string, info credentials.UserInfo, err error) {
	select {
	case c.places <- struct{}{}:
		defer func() { <-c.places }()
	default:
		return "", info, errs.New(errs.Busy, "sign in", of.Issuer, "too many concurrent sign-ins: try again in a moment")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*fetchMax)
	defer cancel()
	provider, is, err := c.find(ctx, &of)
	if err != nil {
		return "", info, err
	}
	client, err := c.providers.client(provider, is.Tokens)
	if err != nil {
		return "", info, errs.New(errs.Unavailable, "sign in", provider.URL, err.Error())
	}
	// Following a redirect would send the code and the secret to another URL.
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return errors.New("it leads elsewhere") }
	form := url.Values{"grant_type": {"authorization_code"}, "client_id": {of.ID}}
	maps.Copy(form, params)
	inHeader := len(is.Secrets) == 0 || slices.Contains(is.Secrets, "client_secret_basic")
	if of.Secret != "" && !inHeader {
		form.Set("client_secret", of.Secret)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, is.Tokens, strings.NewReader(form.Encode()))
	if err != nil {
		return "", info, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if of.Secret != "" && inHeader {
		r.SetBasicAuth(url.QueryEscape(of.ID), url.QueryEscape(of.Secret))
	}
	var out struct {
		Token  string `json:"id_token"`
		Access string `json:"access_token"`
	}
	if err := read(client, r, &out); err != nil {
		return "", info, errs.New(errs.AccessDenied, "sign in", provider.URL, err.Error())
	}
	if out.Token == "" {
		return "", info, errs.New(errs.AccessDenied, "sign in", provider.URL, "it gives no ID token: does it know this client for OpenID Connect?")
	}
	return out.Token, c.userInfo(ctx, provider, is.UserInfo, out.Access), nil
}

// userInfo reads the claims that a provider may leave out of its ID tokens.
func (c *Codes) userInfo(ctx context.Context, provider *iam.Provider, endpoint, accessToken string) (info credentials.UserInfo) {
	if endpoint == "" || accessToken == "" {
		return info
	}
	client, err := c.providers.client(provider, endpoint)
	if err != nil { // Google and Entra ID have it on another host, and need no claim from there
		c.providers.log.Info("UserInfo endpoint not used", "provider", provider.URL, "why", err)
		return info
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, nil)
	if err == nil {
		r.Header = http.Header{"Authorization": {"Bearer " + accessToken}, "Accept": {"application/json"}}
		err = read(client, r, (*json.RawMessage)(&info.Claims))
	}
	if info.Err = err; err != nil {
		c.providers.log.Warn("cannot read UserInfo of an identity provider", "provider", provider.URL, "err", err)
	}
	return info
}

// find returns the provider of a client and its metadata. It sets the client ID if that is missing.
func (c *Codes) find(ctx context.Context, of *Client) (*iam.Provider, *about, error) {
	role, err := c.roles.RoleByARN(ctx, of.Role)
	if err != nil {
		return nil, nil, fmt.Errorf("role %s: %w", of.Role, err)
	}
	provider, err := c.roles.ProviderByURL(ctx, role.Account, of.Issuer)
	if err != nil {
		return nil, nil, fmt.Errorf("identity provider %s: %w", of.Issuer, err)
	}
	if of.ID == "" {
		if len(provider.ClientIDs) == 0 {
			return nil, nil, errs.New(errs.NotFound, "sign in", provider.URL, "no client id is registered for it")
		}
		of.ID = provider.ClientIDs[0]
	}
	is := c.providers.know(ctx, provider, "")
	if is.err != nil && len(is.keys) == 0 {
		return nil, nil, errs.New(errs.Unavailable, "sign in", provider.URL, is.err.Error())
	}
	return provider, &is.about, nil
}
