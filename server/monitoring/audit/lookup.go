package audit

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

// Service returns the part of the CloudTrail API that searches records: LookupEvents. Operators configure trails with
// cairn audit start.
func Service(a *Audit) awsjson.Service {
	return awsjson.Service{Name: "cloudtrail", Target: "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101", Version: "1.1", Actions: []awsjson.Action{{Name: "LookupEvents", Handle: a.lookup}}}
}

const lookupMax = 50 // events in one response, as in AWS

type lookupInput struct {
	LookupAttributes []struct{ AttributeKey, AttributeValue string }
	StartTime        *float64
	EndTime          *float64
	EventCategory    string
	MaxResults       *int
	NextToken        string
}

type lookupOutput struct {
	Events    []lookupEvent
	NextToken string `json:",omitempty"`
}

type lookupEvent struct {
	EventID         string `json:"EventId"`
	EventName       string
	ReadOnly        string
	AccessKeyID     string `json:"AccessKeyId,omitempty"`
	EventTime       int64
	EventSource     string
	Username        string `json:",omitempty"`
	Resources       []lookupResource
	CloudTrailEvent string
}

type lookupResource struct{ ResourceType, ResourceName string }

func refused(code, message string) error {
	return &query.Error{Status: 400, Code: code, Message: message}
}

// lookup returns the records that concern the caller's account. The caller's policies must allow this.
func (a *Audit) lookup(c *awsjson.Call) (any, error) {
	var in lookupInput
	if err := c.Decode(&in); err != nil {
		return nil, err
	}
	if v := policy.Decide(c.Who, c.Who.Account, nil, &policy.Request{Principal: c.Who.Account, Action: c.Action(), Resource: "*", Keys: c}); !v.Allowed {
		return nil, awsjson.Denied(c.Who, c.Action(), "*", v.By)
	}
	q, err := in.query()
	if err != nil {
		return nil, err
	}
	q.Account = policy.AccountNumber(c.Who.Account)
	if c.Who.Number != "" {
		q.Account = c.Who.Number
	}
	found, missing, err := a.Find(c.Context, q)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 { // CloudTrail cannot report that some records are missing
		return nil, errs.New(errs.Unavailable, "audit", "", strings.Join(missing, "; "))
	}
	out := lookupOutput{Events: []lookupEvent{}}
	for i := range found {
		out.Events = append(out.Events, eventOf(found[i].ID, found[i].Time, found[i].Record))
	}
	if n := len(found); n == q.Limit {
		out.NextToken = base64.RawURLEncoding.EncodeToString([]byte(strconv.FormatInt(found[n-1].Time.Unix(), 10) + " " + found[n-1].ID))
	}
	return out, nil
}

func (in *lookupInput) query() (*Query, error) {
	q := &Query{Limit: lookupMax}
	if in.MaxResults != nil {
		if q.Limit = *in.MaxResults; q.Limit < 1 || q.Limit > lookupMax {
			return nil, refused("InvalidMaxResultsException", "MaxResults must be from 1 to 50.")
		}
	}
	if in.EventCategory != "" {
		return nil, refused("InvalidEventCategoryException", "There are no insight events here.")
	}
	if in.StartTime != nil {
		q.Since = seconds(*in.StartTime)
	}
	if in.EndTime != nil {
		if q.Until = seconds(*in.EndTime).Add(time.Second); q.Until.Before(q.Since) {
			return nil, refused("InvalidTimeRangeException", "The start time is after the end time.")
		}
	}
	if in.NextToken != "" {
		text, err := base64.RawURLEncoding.DecodeString(in.NextToken)
		at, id, ok := strings.Cut(string(text), " ")
		unix, bad := strconv.ParseInt(at, 10, 64)
		if err != nil || !ok || bad != nil {
			return nil, refused("InvalidNextTokenException", "The token is not from an earlier response.")
		}
		q.Before, q.BeforeID = time.Unix(unix, 0).UTC(), id
	}
	if len(in.LookupAttributes) > 1 {
		return nil, refused("InvalidLookupAttributesException", "Only one attribute can be looked up at a time.")
	}
	for _, at := range in.LookupAttributes {
		if err := attribute(q, at.AttributeKey, at.AttributeValue); err != nil {
			return nil, err
		}
	}
	return q, nil
}

func seconds(s float64) time.Time { return time.UnixMilli(int64(s * 1000)).UTC() }

func attribute(q *Query, key, value string) error {
	switch key {
	case "EventId":
		q.Event = value
	case "EventName":
		q.Action = value
	case "EventSource":
		q.Source = value
	case "Username", "AccessKeyId":
		q.User = value
	case "ResourceName":
		name := strings.TrimPrefix(value, "arn:aws:s3:::")
		q.Bucket, q.Key, _ = strings.Cut(name, "/")
	case "ReadOnly":
		changes := value == "false"
		q.Changes = &changes
	case "ResourceType":
		q.Resource = value
	default:
		return refused("InvalidLookupAttributesException", "The attribute can't be looked up: use EventId, EventName, EventSource, Username, AccessKeyId, ResourceName, ResourceType or ReadOnly.")
	}
	return nil
}

func eventOf(id string, at time.Time, line json.RawMessage) lookupEvent {
	e := lookupEvent{EventID: id, EventTime: at.Unix(), Resources: []lookupResource{}, CloudTrailEvent: string(line)}
	r := parse(line)
	if r == nil {
		return e
	}
	e.EventName, e.EventSource, e.ReadOnly, e.AccessKeyID, e.Username = r.Name, r.Source, strconv.FormatBool(r.ReadOnly), r.Who.AccessKeyID, r.Who.UserName
	for _, one := range r.Resources {
		e.Resources = append(e.Resources, lookupResource{one.Type, strings.TrimPrefix(one.ARN, "arn:aws:s3:::")})
	}
	return e
}
