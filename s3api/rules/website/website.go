// Package website evaluates a bucket's website configuration: whether it is valid, and where it redirects the requests
// of browsers.
package website

import (
	"strconv"
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
)

const hostBytesMax = 1 << 10 // some configurations have a path after the name

// Check returns an error if a configuration contradicts itself or cannot be applied. Errors are of package s3err.
func Check(c *s3xml.Website) error {
	if c.RedirectAll != nil {
		switch {
		case c.Index != nil || c.Error != nil || len(c.Rules) > 0:
			return badArgument("RedirectAllRequestsTo", "not null", "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.",
				"RedirectAllRequestsTo redirects every request, so remove IndexDocument, ErrorDocument and RoutingRules.")
		case c.RedirectAll.Host == nil:
			return s3err.New(s3err.MalformedXML, "")
		}
		return checkRedirect(c.RedirectAll)
	}
	if c.Index == nil {
		return badArgument("IndexDocument", "", "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty", "")
	}
	if i := *c.Index; !isKey(i) || strings.Contains(i, "/") {
		return badArgument("IndexDocument", i, "The IndexDocument Suffix is not well formed", "The suffix is the end of a key without a slash, such as index.html.")
	}
	if c.Error != nil && !isKey(*c.Error) {
		return badArgument("ErrorDocument", *c.Error, "The ErrorDocument Key is not well formed", "A key has 1 to 1024 bytes.")
	}
	for i := range c.Rules {
		if err := checkRule(&c.Rules[i]); err != nil {
			return err
		}
	}
	return nil
}

// badArgument returns the error for an invalid argument, with AWS's message and cairn's explanation.
func badArgument(name, value, sentence, detail string) error {
	return s3err.Explain(s3err.InvalidArgument, sentence, detail, s3err.Field{Name: "ArgumentName", Value: name}, s3err.Field{Name: "ArgumentValue", Value: value[:min(len(value), 200)]})
}

func isKey(s string) bool { return s != "" && len(s) <= storage.KeyBytesMax }

func checkRule(r *s3xml.WebsiteRule) error {
	bad := func(message string) error { return s3err.New(s3err.InvalidRequest, message) }
	if c := r.If; c != nil {
		switch {
		case c.KeyPrefix == nil && c.ErrorCode == nil:
			return bad("Condition cannot be empty. To redirect all requests without a condition, the condition element shouldn't be present.")
		case c.KeyPrefix != nil && len(*c.KeyPrefix) > storage.KeyBytesMax:
			return bad("KeyPrefixEquals is longer than a key can be. The limit is 1024 bytes.")
		case c.ErrorCode != nil && statusOf(*c.ErrorCode, 400, 599) == 0:
			return bad("The provided HTTP error code (" + clip(*c.ErrorCode) + ") is not valid. Valid codes are 4XX or 5XX.")
		}
	}
	if r.Then.ReplaceKey != nil && r.Then.ReplacePrefix != nil {
		return s3err.Explain(s3err.InvalidRequest, "You can only define ReplaceKeyPrefix or ReplaceKey but not both.", "The elements are called ReplaceKeyPrefixWith and ReplaceKeyWith.")
	}
	return checkRedirect(&r.Then)
}

func checkRedirect(r *s3xml.WebsiteRedirect) error {
	bad := func(message string) error { return s3err.New(s3err.InvalidRequest, message) }
	for _, key := range []*string{r.ReplaceKey, r.ReplacePrefix} {
		if key != nil && len(*key) > storage.KeyBytesMax {
			return bad("The replacement key is too long. The limit is 1024 bytes.")
		}
	}
	switch {
	case r.Host != nil && (*r.Host == "" || len(*r.Host) > hostBytesMax || strings.ContainsFunc(*r.Host, func(c rune) bool { return c <= ' ' || c > '~' })):
		return bad("The HostName of a redirect is the name of a host, as in www.example.com, without a protocol.")
	case r.Protocol != nil && *r.Protocol != "http" && *r.Protocol != "https":
		return bad("Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically.")
	case r.Code != nil && statusOf(*r.Code, 301, 399) == 0:
		return bad("The provided HTTP redirect code (" + clip(*r.Code) + ") is not valid. Valid codes are 3XX except 300.")
	}
	return nil
}

func clip(s string) string { return s[:min(len(s), 20)] }

// statusOf parses an HTTP status from first to last. It returns 0 if s is none of these.
func statusOf(s string, first, last int) int {
	n, err := strconv.Atoi(s)
	if err != nil || len(s) != 3 || n < first || n > last {
		return 0
	}
	return n
}

// Request is the request of a browser.
type Request struct {
	TLS   bool
	Host  string // with its port
	Key   string // decoded, without the leading slash
	Query string // not decoded, without the question mark
}

// Redirect is a response that redirects a browser.
type Redirect struct {
	Status   int
	Location string
}

// Route returns the redirect of the first rule that matches the request, or nil. status is the status of the error that
// the request would return; 0: its object has not been looked up yet.
func Route(c *s3xml.Website, r *Request, status int) *Redirect {
	if c.RedirectAll != nil {
		return r.redirect(c.RedirectAll, "")
	}
	for i := range c.Rules {
		rule := &c.Rules[i]
		prefix, code := "", 0
		if rule.If != nil && rule.If.KeyPrefix != nil {
			prefix = *rule.If.KeyPrefix
		}
		if rule.If != nil && rule.If.ErrorCode != nil {
			code = statusOf(*rule.If.ErrorCode, 400, 599)
		}
		if code == status && strings.HasPrefix(r.Key, prefix) {
			return r.redirect(&rule.Then, prefix)
		}
	}
	return nil
}

// Folder redirects a browser from "folder" to "folder/", so that relative links in the page work.
func Folder(r *Request) *Redirect {
	return &Redirect{302, r.here(string(s3xml.AppendURL(nil, r.Key)) + "/")}
}

func (r *Request) redirect(to *s3xml.WebsiteRedirect, prefix string) *Redirect {
	path := ""
	switch {
	case to.ReplaceKey != nil:
		path = asWritten(*to.ReplaceKey)
	case to.ReplacePrefix != nil:
		path = asWritten(*to.ReplacePrefix) + string(s3xml.AppendURL(nil, r.Key[len(prefix):]))
	default:
		path = string(s3xml.AppendURL(nil, r.Key))
	}
	out := &Redirect{Status: 301}
	if to.Code != nil {
		out.Status = statusOf(*to.Code, 301, 399)
	}
	if to.Host == nil && to.Protocol == nil {
		out.Location = r.here(path)
		return out
	}
	protocol, host := "http", r.Host
	if r.TLS {
		protocol = "https"
	}
	if to.Protocol != nil {
		protocol = *to.Protocol
	}
	if to.Host != nil {
		host = *to.Host
	}
	out.Location = protocol + "://" + host + "/" + r.withQuery(path)
	return out
}

// here returns the location of a path on the requested host. It works for any name and protocol that a proxy uses for
// that host.
func (r *Request) here(path string) string {
	if rest, double := strings.CutPrefix(path, "/"); double { // two leading slashes would name another host
		path = "%2F" + rest
	}
	return "/" + r.withQuery(path)
}

func (r *Request) withQuery(path string) string {
	if r.Query == "" || strings.ContainsAny(path, "?#") {
		return path
	}
	return path + "?" + asWritten(r.Query)
}

// asWritten encodes only characters that are not allowed in a URL: the text can be more than a path, as in "app?page="
// or "#!/".
func asWritten(s string) string {
	const hex = "0123456789ABCDEF"
	var b []byte
	for i := 0; i < len(s); i++ {
		if c := s[i]; c <= ' ' || c > '~' || strings.IndexByte("\"<>\\^`{|}", c) >= 0 {
			b = append(b, '%', hex[c>>4], hex[c&15])
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}
