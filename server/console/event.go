package console

import "net/http"

// Event describes a request that the console handles itself, for the audit trail. Other requests are recorded by the
// interfaces to which it passes them.
type Event struct {
	Name        string  // CreateShareLink
	By          *Person // nil: the caller is unknown
	Bucket, Key string
	Params      [][2]string // names and values, without secrets
	Status      int
}

// withAudit returns a writer that records an event before the response begins. Until then, the handler can add to it.
func (c *console) withAudit(w http.ResponseWriter, r *http.Request, name string, by *Person) (http.ResponseWriter, *Event) {
	e := &Event{Name: name, By: by}
	if c.cfg.Record == nil {
		return w, e
	}
	return &auditWriter{w, func(status int) {
		e.Status = status
		c.cfg.Record(r, e)
	}}, e
}

type auditWriter struct {
	http.ResponseWriter
	record func(status int)
}

// Unwrap implements the interface that http.ResponseController needs.
func (r *auditWriter) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func (r *auditWriter) WriteHeader(status int) {
	r.record(status)
	r.ResponseWriter.WriteHeader(status)
}
