// Package site knows the remote sites to which this store replicates: their settings, and the signed connection to
// them.
//
// Sites are rows of the system group (package rows), and so are part of backups:
//
//	sites/NAME         Site, with its secret key and session token sealed like the secrets of users
//	site-origins/NAME  the credentials that have added it, or have pointed a backup or tier at it
//
// Once one of these credentials is revoked, the site is stopped: its links refuse every request until it is added again.
// Only reads of data that the store keeps there continue, see Registry.ReadingLink.
package site

import (
	"crypto/x509"
	"net/url"
	"strings"
	"time"

	"cairn/storage/base/errs"
)

// Kind is the kind of store at a site.
type Kind string

// Kinds of sites.
const (
	Cairn Kind = "cairn" // gets every version, with its ID and date
	S3    Kind = "s3"    // gets the latest state of each key
)

// Site is a remote store.
type Site struct {
	Name      string `json:"name"` // the region field of destination ARNs
	Kind      Kind   `json:"kind"`
	Endpoint  string `json:"endpoint"` // URL of its S3 API
	Region    string `json:"region"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"-"`
	// LacksSecret marks a site of a restored store that was not registered again. It has no link.
	LacksSecret bool `json:"-"`
	// SessionToken belongs to temporary credentials. It is secret.
	SessionToken string `json:"-"`
	CA           string `json:"ca,omitempty"`        // PEM; empty: the system's authorities
	Plaintext    bool   `json:"plaintext,omitempty"` // the operator has allowed an endpoint without TLS
	// VirtualHost puts the bucket into the host name instead of the path.
	VirtualHost bool `json:"virtual_host,omitempty"`
	// AllowUnencrypted lets an S3 store that cannot encrypt get encrypted versions without encryption.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
	// BytesPerSecond limits what the whole store sends to the site; 0: unlimited.
	BytesPerSecond int64     `json:"bytes_per_second,omitempty"`
	Store          string    `json:"store,omitempty"`   // ID of a cairn store, as it was when the site was registered
	Rejects        []string  `json:"rejects,omitempty"` // features that an S3 store rejected when the site was registered
	Added          time.Time `json:"added"`
	// Untested marks an S3 store whose features are unknown. Backups and tiers need none of them, but replication does. Format 7.
	Untested bool `json:"untested,omitempty"`
	// Origin is the policy.Identity.Origin of the caller of Registry.Put. Other methods do not return it.
	Origin string `json:"-"`
}

// Limits of sites.
const (
	nameBytesMax  = 32
	textBytesMax  = 1024
	caBytesMax    = 64 << 10
	tokenBytesMax = 16 << 10
	// BytesPerSecondMin is the lowest limit. S3 stores disconnect clients that are much slower.
	BytesPerSecondMin = 16 << 10
)

// ValidName reports whether a site can have this name. It is like the name of a region, so that tools accept it in
// ARNs.
func ValidName(name string) bool {
	return name != "" && len(name) <= nameBytesMax && name[0] >= 'a' && name[0] <= 'z' && !strings.HasSuffix(name, "-") &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// Check returns InvalidArgument with what to correct, or nil.
func (s *Site) Check() error {
	invalid := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "site", s.Name, format, args...)
	}
	objects := "replicated objects"
	if s.Name == OldStore {
		objects = "objects"
	}
	u, err := url.Parse(s.Endpoint)
	switch {
	case s.LacksSecret:
		return errs.New(errs.Unavailable, "site", "", s.SecretAdvice())
	case !ValidName(s.Name):
		return invalid("a site's name has up to %d lower-case letters, digits and hyphens, and begins with a letter", nameBytesMax)
	case s.Kind != Cairn && s.Kind != S3:
		return invalid("the kind of a site is %s or %s", Cairn, S3)
	case s.AllowUnencrypted && s.Kind != S3:
		return invalid("encrypted objects stay encrypted at a site of this kind: use --allow-unencrypted only with --kind s3")
	case max(len(s.Endpoint), len(s.Region), len(s.AccessKey), len(s.SecretKey)) > textBytesMax || len(s.CA) > caBytesMax:
		return invalid("endpoint, region and keys have at most %d bytes each, and the CA file at most %d", textBytesMax, caBytesMax)
	case err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return invalid("specify the endpoint as https://HOST or https://HOST:PORT, without a bucket or credentials")
	case u.Scheme == "http" && !s.Plaintext:
		return invalid("without TLS, anyone on the network can read the %s: use an https endpoint, or allow that with --no-tls", objects)
	case s.AccessKey == "" || s.SecretKey == "" || s.Region == "":
		return invalid("specify the region, and the access key and secret key of a user at %s", s.noun())
	case strings.ContainsFunc(s.AccessKey+s.Region, func(r rune) bool { return r <= ' ' || r >= 0x7f || r == '/' || r == ',' }):
		return invalid("the access key or the region contains a space or another invalid character")
	case len(s.SessionToken) > tokenBytesMax || strings.ContainsFunc(s.SessionToken, func(r rune) bool { return r <= ' ' || r >= 0x7f }):
		return invalid("the session token has more than %d bytes, or contains a space or another invalid character", tokenBytesMax)
	case s.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(s.CA)):
		return invalid("the CA file contains no certificate in PEM format")
	}
	return CheckLimit(s.Name, s.BytesPerSecond)
}

// CheckLimit returns InvalidArgument unless a site can have this Site.BytesPerSecond.
func CheckLimit(name string, bytesPerSecond int64) error {
	if bytesPerSecond != 0 && bytesPerSecond < BytesPerSecondMin {
		return errs.Newf(errs.InvalidArgument, "site", name,
			"the bandwidth limit is at least %d bytes per second, or 0 for none", BytesPerSecondMin)
	}
	return nil
}

// noun returns what messages call the site. The operator of an import has named none.
func (s *Site) noun() string {
	if s.Name == OldStore {
		return "the old store"
	}
	return "the site"
}
