package config

import (
	"net/url"
	"regexp"
	"strings"
)

// CompatMinIO is the value of Config.Compat for programs that were written for MinIO.
const CompatMinIO = "minio"

// CompatOriginsOff is the entry of Config.CompatOrigins that allows no origin.
const CompatOriginsOff = "off"

// originPattern matches an origin as browsers send it, in which a * can replace any part.
const originPattern = `^([a-z*][a-z0-9+.-]*://)?[a-z0-9*._:\[\]-]+$`

// trimCompat writes origins as browsers do: in lower case, without a final slash.
func (c *Config) trimCompat() {
	c.Compat, c.CompatConsoleURL = strings.ToLower(strings.TrimSpace(c.Compat)), strings.TrimSpace(c.CompatConsoleURL)
	c.CompatOrigins = Entries(c.CompatOrigins)
	for i, origin := range c.CompatOrigins {
		c.CompatOrigins[i] = strings.TrimSuffix(strings.ToLower(origin), "/")
	}
}

func (c *Config) checkCompat(bad func(string, ...any)) {
	switch {
	case c.Compat != "" && c.Compat != CompatMinIO:
		bad("compat is %q: use minio, or leave it out", c.Compat)
	case c.Compat == "" && (len(c.CompatOrigins) > 0 || c.CompatConsoleURL != ""):
		bad("compat-cors-origins and compat-console-url have no effect without compat: add --compat minio, or leave them out")
	}
	form := regexp.MustCompile(originPattern)
	for _, origin := range c.CompatOrigins {
		if origin == CompatOriginsOff && len(c.CompatOrigins) == 1 {
			continue
		}
		if stars := strings.Count(origin, "*"); stars > 1 || !form.MatchString(origin) || stars == 0 && !strings.Contains(origin, "://") {
			bad("compat-cors-origins contains %q: use origins with at most one *, as in https://app.example.com,https://*.example.org, or only off", origin)
		}
	}
	if u, err := url.Parse(c.CompatConsoleURL); c.CompatConsoleURL != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		bad("compat-console-url is %q: use a URL, as in https://console.example.com", c.CompatConsoleURL)
	}
}

// DefaultOrigins returns the web origins that may use buckets without CORS rules in the mode CompatMinIO.
func (c *Config) DefaultOrigins() []string {
	switch {
	case len(c.CompatOrigins) == 0:
		return []string{"*"}
	case c.CompatOrigins[0] == CompatOriginsOff:
		return nil
	}
	return c.CompatOrigins
}
