package model

import (
	"errors"
	"net/http"
	"time"
)

// writeAtIsolatedNodes lets each node remember a bucket, forbids writes to it, and then isolates the node. A write of root that
// begins there must not succeed, even if the node reaches the others again before it ends.
func writeAtIsolatedNodes(c *call) error {
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	denial := `{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::` + bucket + `/*"}]}`
	for n, m := range s.machines {
		other := s.machines[(n+1)%len(s.machines)]
		write := request{method: http.MethodPut, via: m, bucket: bucket, key: c.Key, body: content(100)}
		forbid := request{method: http.MethodPut, via: other, bucket: bucket, query: query("policy", ""), body: []byte(denial)}
		allow := request{method: http.MethodDelete, via: other, bucket: bucket, query: query("policy", "")}
		if err := errors.Join(s.sendUntilAccepted(write), s.sendUntilAccepted(forbid)); err != nil {
			return err
		}
		isolate, end := s.prepareFault(nodeFaults()["isolation"], n)
		isolate()
		time.Sleep(takeoverTime)
		response := make(chan error)
		go func() {
			_, err := s.send(write)
			response <- err
		}()
		time.Sleep(time.Second)
		end()
		if c.count(AccessReturned); <-response == nil {
			c.violate(AccessReturned, "a policy forbids writes to %s, but %s has accepted one while it was isolated", bucket, m.name)
		}
		if err := s.sendUntilAccepted(allow); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) sendUntilAccepted(r request) (err error) {
	eventually(startTimeout, func() bool {
		_, err = s.send(r)
		return err == nil
	})
	return err
}
