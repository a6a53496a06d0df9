package s3api

// Tracer shows requests to operators who are watching. Its methods run concurrently in the path of each request, and
// must not wait.
type Tracer interface {
	// Watched reports whether Trace is to be called.
	Watched() bool
	// Trace is called after the response.
	Trace(c *Call)
}

func (q *request) isTraced() bool {
	return q.h.cfg.Tracer != nil && !q.isSubrequest && q.h.cfg.Tracer.Watched()
}

func (q *request) traceFinish() {
	c := q.call()
	q.h.cfg.Tracer.Trace(c)
	q.h.calls.Put(c)
}

// OperationNames returns the values of Call.Operation for S3. Unlike Routes, it includes unsupported operations.
func OperationNames() []string {
	get, head := websiteOperations()
	names := []string{opUnknown, opQuery, opJSON, opMinIO, get.name, head.name}
	for _, op := range append(operations(), controlOperations()...) {
		names = append(names, op.name)
	}
	return names
}
