package s3api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// Destinations gives PutBucketNotificationConfiguration access to the targets of events.
type Destinations interface {
	// Announce sends each target the message body, which is S3's test event for a bucket, as event "TestEvent" without a
	// key. If a target does not exist, it only checks the others. targets contains 1 to 100 different names.
	//
	// Announce takes at most 10 s, and targets that have not responded by then have failed. A *DestinationError names the
	// targets that do not exist, that would not accept events, or that did not accept the message. Any other error is an
	// internal one. Announce is called concurrently.
	Announce(ctx context.Context, bucket string, targets []string, body []byte) error
}

// DestinationError names targets to which events cannot be sent.
type DestinationError struct {
	Failed []FailedDestination // at least one
}

// FailedDestination is a target to which events cannot be sent, and the reason for the operator: a few words without
// secrets. The reason may contain internal addresses, so no response of S3 includes it.
type FailedDestination struct {
	Target, Reason string
	Unknown        bool // no target has this name
}

func (e *DestinationError) Error() string {
	var b strings.Builder
	for i, f := range e.Failed {
		if i > 0 {
			b.WriteString("; ")
		}
		b.WriteString(f.Target + ": " + f.Reason)
	}
	return b.String()
}

// skipValidationHeader requests not to contact the destinations.
const skipValidationHeader = "X-Amz-Skip-Destination-Validation"

// skipsValidation reads skipValidationHeader.
func (q *request) skipsValidation() (bool, error) {
	return flag(strings.ToLower(skipValidationHeader), q.hdr(skipValidationHeader))
}

func putBucketNotification(q *request) (*response, error) {
	skip, err := q.skipsValidation()
	if err != nil {
		return nil, err
	}
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	cfg, err := q.notificationConfig(doc)
	if err != nil {
		return nil, err
	}
	if !skip {
		if err := q.announce(cfg); err != nil {
			return nil, err
		}
	}
	err = q.h.backend.PutBucketNotification(q.r.Context(), q.acct, q.bucket, cfg)
	var unknown *errs.Error
	if errs.Is(err, errs.NotFound) && errors.As(err, &unknown) {
		err = unreachable([]invalidDestination{{arn: unknown.Detail, unknown: true}})
	}
	if err != nil {
		return nil, err
	}
	return q.ok(), nil
}

// notificationConfig reads a NotificationConfiguration and returns the one to store; nil if it is empty.
func (q *request) notificationConfig(doc []byte) (*metapb.NotificationConfig, error) {
	sent, err := s3xml.ParseNotification(doc)
	var many *s3xml.TooMany
	switch {
	case errors.As(err, &many):
		return nil, badValue("NotificationConfiguration", strconv.Itoa(many.Max+1), "A bucket has at most "+strconv.Itoa(many.Max)+" notification configurations.")
	case err != nil:
		return nil, xmlError(err)
	}
	asked := make([]notification.RequestedRule, len(sent.Rules))
	for i, r := range sent.Rules {
		// MinIO's ARNs work in every mode, because clients must be able to send imported rules back.
		arn, minio := notification.StoredARN(r.ARN)
		asked[i] = notification.RequestedRule{Kind: r.Kind, ID: r.ID, ARN: arn, Events: r.Events, Filters: r.Filters, MinIO: minio}
	}
	if err := q.protectEarlierRules(asked); err != nil {
		return nil, err
	}
	cfg, err := notification.Config(asked, sent.EventBridge, newRuleID)
	var invalid *notification.Invalid
	var unsupported *notification.Unsupported
	switch {
	case errors.As(err, &invalid) && invalid.Name == "Event" && strings.HasPrefix(invalid.Value, "s3:ObjectAccessed:"): // among mc's default events
		return nil, badValue(invalid.Name, invalid.Value, "Events for reads (s3:ObjectAccessed) exist only at MinIO: with mc, use --event put,delete. 'cairn audit start' records reads.")
	case errors.As(err, &invalid):
		return nil, explained(badValue(invalid.Name, invalid.Value, invalid.Message), invalid.Detail)
	case errors.As(err, &unsupported):
		return nil, s3err.New(s3err.NotImplemented, "The event "+errs.Clip(unsupported.Event)+" implies functionality that is not implemented.", s3err.Field{Name: "Event", Value: errs.Clip(unsupported.Event)})
	}
	return cfg, err
}

// announce checks the destinations of a configuration and sends them the test event, as soon as it is certain that the
// caller is allowed to set the configuration. As at S3, this includes destinations that the bucket already had.
func (q *request) announce(cfg *metapb.NotificationConfig) error {
	names := targetsOf(cfg)
	if q.h.cfg.Destinations == nil || len(names) == 0 {
		return nil
	}
	if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
		return err
	}
	body := notification.TestMessage(q.bucket, q.id, q.h.cfg.HostID, q.h.cfg.Now().UnixMilli())
	err := q.h.cfg.Destinations.Announce(q.r.Context(), q.bucket, names, body)
	var failed *DestinationError
	if !errors.As(err, &failed) {
		return err
	}
	for _, f := range failed.Failed {
		q.h.cfg.Logger.Warn("event target failed validation", "bucket", q.bucket, "target", f.Target, "request", q.id, "error", f.Reason)
	}
	var arns []invalidDestination
	for _, rule := range cfg.Rules {
		arn, _ := notification.ParseARN(rule.Arn)
		i := slices.IndexFunc(failed.Failed, func(f FailedDestination) bool { return f.Target == arn.Target() })
		if i < 0 || slices.ContainsFunc(arns, func(d invalidDestination) bool { return d.arn == rule.Arn }) {
			continue
		}
		arns = append(arns, invalidDestination{rule.Arn, failed.Failed[i].Unknown})
	}
	return unreachable(arns)
}

// targetsOf returns the names of the targets in the rules of a configuration, each once and in the order of the rules.
func targetsOf(cfg *metapb.NotificationConfig) (names []string) {
	for _, rule := range cfg.GetRules() {
		arn, _ := notification.ParseARN(rule.Arn) // checked before
		if name := arn.Target(); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// unknownDestination returns the message that the destination of an ARN does not exist.
func unknownDestination(arn string) string {
	what := "destination"
	switch parsed, _ := notification.ParseARN(arn); parsed.Kind {
	case metapb.NotificationRule_KIND_TOPIC:
		what = "destination topic"
	case metapb.NotificationRule_KIND_QUEUE:
		what = "destination queue"
	case metapb.NotificationRule_KIND_FUNCTION:
		what = "destination Lambda function"
	}
	return "The " + what + " does not exist"
}

// invalidDestination is a destination to which events cannot be sent.
type invalidDestination struct {
	arn     string
	unknown bool // its target does not exist
}

const unreachableMessage = "Unable to validate the following destination configurations"

// unreachable returns S3's error for destinations to which events cannot be sent. S3 numbers them, and its "null" has
// no meaning. Clients print only the message, so that explains the first destination, too.
func unreachable(failed []invalidDestination) error {
	e := s3err.New(s3err.InvalidArgument, unreachableMessage)
	for i, f := range failed {
		arn, _ := notification.ParseARN(f.arn)
		why := "The destination does not answer, or refuses: run 'cairn events target test " + arn.Target() + "'"
		advice := ". The target %s is unreachable or rejects the test: 'cairn events target test %[1]s' shows the error"
		if f.unknown {
			why, advice = unknownDestination(f.arn), ". The target %s does not exist: create it with 'cairn events target add %[1]s KIND'"
		}
		if i == 0 {
			e.Message += fmt.Sprintf(advice, errs.Clip(arn.Target()))
		}
		n := strconv.Itoa(i + 1)
		e.Fields = append(e.Fields,
			s3err.Field{Name: "ArgumentName" + n, Value: f.arn + ", null"}, s3err.Field{Name: "ArgumentValue" + n, Value: errs.Clip(why)})
	}
	return e
}

func getBucketNotification(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("NotificationConfiguration")
	q.out.Notification(q.shownARNs(b.Notification))
	q.out.Close("NotificationConfiguration")
	return q.ok(), nil
}
