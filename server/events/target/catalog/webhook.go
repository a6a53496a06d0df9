package catalog

import (
	"strconv"

	"cairn/server/events/target"
	"cairn/server/events/target/webhook"
)

// Adapter is a configured destination that has not been opened yet.
type Adapter struct {
	validate func() error
	open     func() (target.Target, error)
}

// AdapterOf returns an adapter that uses the functions of its package.
func AdapterOf[C any](c C, validate func(*C) error, open func(C) (target.Target, error)) *Adapter {
	return &Adapter{func() error { return validate(&c) }, func() (target.Target, error) { return open(c) }}
}

// Log returns the kind of targets whose events are kept, but never sent.
func Log() Kind {
	return Kind{Name: LogKind, Help: "No delivery: cairn only stores the events, so that you can read or replay them."}
}

// Webhook returns the kind for HTTP servers.
func Webhook() Kind {
	return Kind{Name: "webhook", Help: "An HTTP server that accepts POST requests.", Settings: webhookSettings(), Adapter: webhookAdapter}
}

// Timeout returns the setting of that name.
func Timeout(help string) Setting {
	return Setting{Name: "timeout", Help: help, Default: "10s"}
}

// ConcurrentRequests returns the setting concurrency of a target.RequestTarget.
func ConcurrentRequests() Setting {
	const help = "maximum number of concurrent requests from a node; cairn uses fewer if responses become slower"
	return Setting{Name: target.ConcurrencySetting, Help: help, Default: strconv.Itoa(target.DefaultConcurrency)}
}

// ConcurrentBatches returns the setting concurrency of other targets.
func ConcurrentBatches() Setting {
	const help = "maximum number of concurrent batches from a node (default: one for each metadata range, up to 8)"
	return Setting{Name: target.ConcurrencySetting, Help: help}
}

// Certificates returns the TLS settings for kinds in which a URL selects TLS.
func Certificates() []Setting {
	return []Setting{
		{Name: "ca-file", Help: "file on every node with trusted CA certificates, PEM (default: those of the system)"},
		{Name: "ca-pem", Help: "the trusted CA certificates themselves, PEM"},
		{Name: "cert-file", Help: "file on every node with the client certificate, PEM"},
		{Name: "key-file", Help: "file on every node with the client certificate's private key, PEM"},
		{Name: "cert-pem", Help: "the client certificate itself, PEM"},
		{Name: "key-pem", Help: "the client certificate's private key itself, PEM", Secret: true, Lines: true},
		{Name: "server-name", Help: "expected name in the server's certificate (default: the host name)"},
		{Name: "insecure", Help: "true: accept any certificate", Default: "false"},
	}
}

// WithCertificates appends these settings to s.
func WithCertificates(s ...Setting) []Setting { return append(s, Certificates()...) }

func webhookSettings() []Setting {
	return WithCertificates(
		Setting{Name: "url", Help: "http://HOST/PATH or https://HOST/PATH; specify it as a secret if it contains a token", Required: true, MayBeSecret: true},
		Setting{Name: "secret", Help: "key that signs the requests; without it, they are not signed", Secret: true},
		Setting{Name: "authorization", Help: "value of the Authorization header, such as Bearer TOKEN", Secret: true},
		Setting{Name: "batch", Help: "maximum number of events in a request; with more than 1, the body is an array", Default: "1"},
		ConcurrentRequests(),
		Timeout("maximum time for a request, such as 10s"),
	)
}

func webhookAdapter(v *Values) *Adapter {
	return AdapterOf(webhook.Config{
		URL: v.Line("url"), Secret: v.Text("secret"), Authorization: v.Text("authorization"), TLS: v.TLS(), Batch: v.Small("batch"), Timeout: v.Duration("timeout"),
	}, (*webhook.Config).Validate, webhook.Open)
}
