package model

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// exactClient uses a site's exactBucket for one step.
type exactClient struct {
	*call
	*exactBucket
	err error // of the first request that had no definite response; the client then sends and checks nothing more
}

// exactRequestsPerStep is high because a request costs far less than the faults between the steps.
const exactRequestsPerStep = 60

// newExactClient continues with the site's bucket if its state is still certain, and otherwise creates one.
func (c *call) newExactClient() (*exactClient, error) {
	s := c.site
	if s.exact != nil && s.keepsWritesSince(s.exact.created) {
		return &exactClient{call: c, exactBucket: s.exact}, nil
	}
	b := &exactBucket{created: time.Now(), keys: map[string][]*exactVersion{}, events: map[string][]objectEvent{}}
	b.versioning, b.prefix, b.suffix = draw(c, "", "Enabled", "Enabled"), draw(c, "", "", "a/"), draw(c, "", "", ".log")
	var err error
	if b.name, err = s.createScratchBucket(); err != nil {
		return nil, err
	}
	if b.versioning != "" {
		err = s.setVersioning(b.name, b.versioning)
		if b.locks = draw(c, true, false); b.locks && err == nil {
			err = s.configureBucket(b.name, "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>")
		}
	}
	const queue = "<QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:" + recordedTarget + "</Queue>"
	rules := queue + "<Event>s3:LifecycleExpiration:*</Event><Event>s3:LifecycleTransition</Event></QueueConfiguration>" +
		queue + "<Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event><Event>s3:ObjectTagging:*</Event><Filter><S3Key>" +
		"<FilterRule><Name>prefix</Name><Value>" + b.prefix + "</Value></FilterRule>" +
		"<FilterRule><Name>suffix</Name><Value>" + b.suffix + "</Value></FilterRule></S3Key></Filter></QueueConfiguration>"
	if err := errors.Join(err, c.addEventTarget(recordedTarget), s.configureBucket(b.name, "notification", element("NotificationConfiguration", rules))); err != nil {
		return nil, err
	}
	s.exact = b
	return &exactClient{call: c, exactBucket: b}, nil
}

func element[T string | int](name string, value T) string {
	return fmt.Sprintf("<%s>%v</%[1]s>", name, value)
}

// sendExactRequests sends random requests, and predicts each response.
func sendExactRequests(c *call) error {
	x, err := c.newExactClient()
	if err != nil {
		return err
	}
	x.auditVersions()
	x.sendRandomRequests(exactRequestsPerStep)
	return x.err
}

func (x *exactClient) sendRandomRequests(n int) {
	for ; n > 0 && x.err == nil; n-- {
		send := draw(x.call, x.put, x.put, x.put, x.put, x.putInvalid, x.copy, x.copy, x.delete, x.delete, x.deleteBatch, x.changeTag, x.changeLock,
			x.changeVersioning, x.continueUpload, x.continueUpload, x.endUpload, x.read, x.read, x.list, x.list)
		send(x.drawKey())
		time.Sleep(draw(x.call, 0, 0, 3*time.Millisecond))
	}
}

func (x *exactClient) drawKey() string {
	return draw(x.call, "a", "a/", "a/1.log", "a/1.log", "a/b/2.log", "a/b/3", "a0", "b/ü +%2F.log", "c.log.gz")
}

// drawVersion chooses a version or delete marker of a key. It returns nil if there is none.
func (x *exactClient) drawVersion(key string) *exactVersion {
	if all := x.keys[key]; len(all) > 0 {
		return draw(x.call, all[0], draw(x.call, all...))
	}
	return nil
}

// require ends the run unless a prediction holds.
func (x *exactClient) require(holds bool, format string, args ...any) {
	if holds || x.err != nil {
		return
	}
	if x.excused(WrongResponse, "faults have exceeded the promise", !x.site.keepsWritesSince(x.created)) {
		x.err = errAbandoned
		return
	}
	x.violate(WrongResponse, "in %s with versioning %q, %s", x.name, x.versioning, fmt.Sprintf(format, args...))
}

// expect sends a request that must get one of some statuses. ok reports whether it has succeeded.
func (x *exactClient) expect(r request, statuses ...int) (resp response, ok bool) {
	if x.err != nil {
		return resp, false
	}
	r.bucket = x.name
	resp, err := x.site.send(r)
	status := cmp.Or(resp.status, statusOf(err))
	switch {
	case status == 0 && statuses[0]/100 == 4 && len(r.body) > 0 && x.site.faultless():
		// A client that is still sending its body may see a rejection only as a closed connection.
	case status == 0 || status >= http.StatusInternalServerError || status == http.StatusOK && err != nil:
		if x.err = err; r.method != http.MethodGet && r.method != http.MethodHead {
			x.site.exact = nil
		}
	default:
		x.require(slices.Contains(statuses, status), "%s %q with %v and %v returns %d (%v), want %v", r.method, r.key, r.query, r.header, status, err, statuses)
	}
	return resp, err == nil && x.err == nil
}

// expectDocument sends a request that must succeed, and decodes its response.
func expectDocument[T any](x *exactClient, r request) (document T, ok bool) {
	resp, ok := x.expect(r, http.StatusOK)
	if ok {
		err := xml.Unmarshal(resp.body, &document)
		x.require(err == nil, "the response %q is no XML: %v", resp.body, err)
	}
	return document, ok
}

// statusIf returns a status if a condition holds, and otherwise 0, for use with cmp.Or.
func statusIf(condition bool, status int) int {
	if condition {
		return status
	}
	return 0
}
