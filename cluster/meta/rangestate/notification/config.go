package notification

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf16"

	"cairn/proto/metapb"
)

// Limits for a configuration, the same as in S3.
const (
	RulesMax  = 100
	idMax     = 255  // UTF-16 code units
	filterMax = 1024 // bytes of a prefix or suffix
)

// Invalid is an error for which S3 returns InvalidArgument, with the name and the value of the argument.
type Invalid struct {
	Message, Name, Value string
	Detail               string // cairn's explanation, if the message is AWS's sentence
}

func invalid(message, name, value string) *Invalid {
	return &Invalid{Message: message, Name: name, Value: value}
}

func (e *Invalid) Error() string { return fmt.Sprintf("%s (%s %q)", e.Message, e.Name, e.Value) }

// Unsupported is the error for an event that exists in S3 but can never occur in cairn: NotImplemented.
type Unsupported struct{ Event string }

func (e *Unsupported) Error() string { return "events of type " + e.Event + " are not implemented" }

// RequestedRule is a rule as a client requests it.
type RequestedRule struct {
	Kind    metapb.NotificationRule_Kind
	ID      string // "": Config generates one
	ARN     string
	Events  []string
	Filters []*metapb.KV // names are not case-sensitive
	MinIO   bool         // events and filters have MinIO's meaning
}

// Config checks the requested rules and returns the configuration to store, or nil if it is empty. newID must return a
// different ID of at most 255 characters for each call. Config does not check that the targets exist. Errors: *Invalid,
// *Unsupported.
func Config(asked []RequestedRule, eventBridge bool, newID func() string) (*metapb.NotificationConfig, error) {
	if len(asked) > RulesMax {
		return nil, invalid(fmt.Sprintf("A bucket has at most %d notification configurations.", RulesMax), "NotificationConfiguration", fmt.Sprint(len(asked)))
	}
	if len(asked) == 0 && !eventBridge {
		return nil, nil
	}
	cfg := &metapb.NotificationConfig{EventBridge: eventBridge}
	wanted := make([]set, len(asked))
	ids := make(map[string]bool, len(asked))
	for i := range asked {
		rule, types, err := check(&asked[i])
		if err != nil {
			return nil, err
		}
		if rule.Id == "" {
			rule.Id = newID()
		}
		if ids[rule.Id] && !rule.Minio {
			return nil, invalid("The ids of notification configurations must differ.", "Id", rule.Id)
		}
		ids[rule.Id] = ids[rule.Id] || !rule.Minio // MinIO's IDs need not differ
		wanted[i] = types
		cfg.Rules = append(cfg.Rules, rule)
	}
	if err := overlap(cfg.Rules, wanted); err != nil {
		return nil, err
	}
	return cfg, nil
}

// check checks a single rule. types are the event types that it selects.
func check(a *RequestedRule) (rule *metapb.NotificationRule, types set, err error) {
	rule = &metapb.NotificationRule{Id: a.ID, Kind: a.Kind, Arn: a.ARN, Events: slices.Clone(a.Events), Minio: a.MinIO}
	if len(utf16.Encode([]rune(a.ID))) > idMax {
		return nil, 0, invalid(fmt.Sprintf("An id has at most %d characters.", idMax), "Id", a.ID)
	}
	arn, ok := ParseARN(a.ARN)
	if !ok {
		return nil, 0, &Invalid{Message: "The ARN could not be parsed", Name: "ARN", Value: a.ARN, Detail: "The ARN is not one of an SNS topic, an SQS queue or a Lambda function."}
	}
	if arn.Kind != a.Kind {
		return nil, 0, invalid("The type of the ARN does not match its configuration.", "ARN", a.ARN)
	}
	if len(a.Events) == 0 {
		return nil, 0, invalid("A notification configuration needs an event.", "Event", "")
	}
	for _, event := range a.Events {
		found, err := eventsOf(a.MinIO, event)
		if err != nil {
			return nil, 0, err
		}
		if types&found != 0 && !a.MinIO {
			return nil, 0, invalid("Configurations overlap: an event appears twice in one of them.", "Event", event)
		}
		types |= found
	}
	return rule, types, filter(rule, a.Filters)
}

// filter sets the prefix and suffix of a rule. An empty value means that there is none: AWS returns such filter rules,
// and tools send back what they have read.
func filter(rule *metapb.NotificationRule, filters []*metapb.KV) error {
	seen := map[string]bool{}
	for _, f := range filters {
		var into *string
		name := strings.ToLower(f.GetName())
		switch name {
		case "prefix":
			into = &rule.Prefix
		case "suffix":
			into = &rule.Suffix
		default:
			return invalid("The name of a filter rule is prefix or suffix.", "FilterRule.Name", f.GetName())
		}
		switch value := f.GetValue(); {
		case seen[name]:
			return invalid("A filter has at most one rule of each name.", "FilterRule.Name", f.GetName())
		case len(value) > filterMax:
			return invalid(fmt.Sprintf("The value of a filter rule has at most %d bytes.", filterMax), "FilterRule.Value", value)
		default:
			seen[name], *into = true, value
		}
		if _, ok := literal(*into); !ok && !rule.Minio {
			return invalid("A percent sign in the value of a filter rule begins no character.", "FilterRule.Value", *into)
		}
	}
	return nil
}

// literal returns the part of a key that a filter's value matches. A plus is a space, and a percent sign must be
// followed by the two hex digits of a byte. Otherwise, ok is false.
func literal(value string) (s string, ok bool) {
	s, err := url.QueryUnescape(value)
	return s, err == nil
}

// span is the set of keys that a rule's filter matches: those with its prefix and suffix.
type span struct {
	prefix, suffix string
	pattern        pattern // for a rule of MinIO, the keys must also match this
}

// spanOf returns the span of a rule. ok is false if its filter is not valid.
func spanOf(rule *metapb.NotificationRule) (s span, ok bool) {
	if rule.GetMinio() {
		return minioSpan(rule.Prefix, rule.Suffix), true
	}
	prefix, ok := literal(rule.GetPrefix())
	suffix, also := literal(rule.GetSuffix())
	return span{prefix: prefix, suffix: suffix}, ok && also
}

// meets reports whether two spans have a key in common. If they do, the longer prefix followed by the longer suffix is
// such a key. It ignores patterns, so a ? can make it report spans that have none.
func (a span) meets(b span) bool {
	prefix := strings.HasPrefix(a.prefix, b.prefix) || strings.HasPrefix(b.prefix, a.prefix)
	suffix := strings.HasSuffix(a.suffix, b.suffix) || strings.HasSuffix(b.suffix, a.suffix)
	return prefix && suffix
}

// overlap returns an error if two rules select the same event for the same key. wanted contains the event types of each
// rule.
func overlap(rules []*metapb.NotificationRule, wanted []set) error {
	spans := make([]span, len(rules))
	for i, a := range rules {
		spans[i], _ = spanOf(a) // the filters have been checked
		for j, b := range rules[:i] {
			if (a.Minio || b.Minio) && targetOf(a) == targetOf(b) { // as at MinIO, the target gets the event once
				continue
			}
			if wanted[i]&wanted[j] != 0 && spans[i].meets(spans[j]) {
				return invalid("Configurations overlap: two of them name an event in common, and both their prefixes and their suffixes can belong to one key.",
					"Event", strings.Join(b.Events, ",")+"; "+strings.Join(a.Events, ","))
			}
		}
	}
	return nil
}

func targetOf(rule *metapb.NotificationRule) string {
	arn, _ := ParseARN(rule.Arn) // it was checked
	return arn.Target()
}

// ARN is the parsed ARN of an event target.
type ARN struct {
	Kind            metapb.NotificationRule_Kind
	Region, Account string // may be empty
	Name            string // of the topic, queue or function; for a function, a colon and a version can follow
}

// Target returns the name of the target, without the version of a function.
func (a ARN) Target() string {
	if a.Kind == metapb.NotificationRule_KIND_FUNCTION {
		name, _, _ := strings.Cut(a.Name, ":")
		return name
	}
	return a.Name
}

// Maximum lengths of the parts of an ARN, in bytes.
const (
	arnPartMax = 64
	arnNameMax = 256
)

// ParseARN parses arn:aws:sns|sqs:REGION:ACCOUNT:NAME or arn:aws:lambda:REGION:ACCOUNT:function:NAME[:VERSION], for all
// AWS partitions. ok is false for any other text.
func ParseARN(s string) (arn ARN, ok bool) {
	parts := strings.SplitN(s, ":", 6)
	if len(parts) != 6 || parts[0] != "arn" || parts[1] != "aws" && !strings.HasPrefix(parts[1], "aws-") {
		return ARN{}, false
	}
	arn = ARN{Region: parts[3], Account: parts[4], Name: parts[5]}
	switch parts[2] {
	case "sns":
		arn.Kind = metapb.NotificationRule_KIND_TOPIC
	case "sqs":
		arn.Kind = metapb.NotificationRule_KIND_QUEUE
	case "lambda":
		arn.Kind = metapb.NotificationRule_KIND_FUNCTION
		if arn.Name, ok = strings.CutPrefix(arn.Name, "function:"); !ok {
			return ARN{}, false
		}
	default:
		return ARN{}, false
	}
	name, version, has := arn.Name, "", false
	if arn.Kind == metapb.NotificationRule_KIND_FUNCTION {
		if name, version, has = strings.Cut(arn.Name, ":"); has && !word(version, "-_$", arnNameMax) {
			return ARN{}, false
		}
	}
	if name == "" || version == "" && has || !word(name, "-_.", arnNameMax) || !word(parts[1], "-", arnPartMax) || !word(arn.Region, "-", arnPartMax) || !word(arn.Account, "-_", arnPartMax) {
		return ARN{}, false
	}
	return arn, true
}

// word reports whether s has at most bytesMax bytes and contains only ASCII letters, digits and the characters in
// others.
func word(s, others string, bytesMax int) bool {
	return len(s) <= bytesMax && !strings.ContainsFunc(s, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune(others, r))
	})
}
