package s3api

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// hidden replaces a parameter that may be secret, as in CloudTrail.
const hidden = "HIDDEN_DUE_TO_SECURITY_REASONS"

// paramList contains parameters by name.
type paramList []param

// ParamAt implements Params.
func (l paramList) ParamAt(i int) (name, value string, ok bool) {
	if i >= len(l) {
		return "", "", false
	}
	return l[i].name, l[i].value, true
}

// ParamPairs contains names and values, for the records of other packages.
type ParamPairs [][2]string

// ParamAt implements Params.
func (p ParamPairs) ParamAt(i int) (name, value string, ok bool) {
	if i >= len(p) {
		return "", "", false
	}
	return p[i][0], p[i][1], true
}

// paramsOf returns the parameters of a call with AWS's query protocol. Those that may be secret are hidden.
func paramsOf(form url.Values) Params {
	l := make(paramList, 0, len(form))
	for name, values := range form {
		if name == "Action" || name == "Version" || proof(name) || len(values) == 0 {
			continue
		}
		l = append(l, shown(name, values[0]))
	}
	return l.sorted()
}

// paramsOfJSON returns the parameters of a call with AWS's JSON protocol, except nested documents.
func paramsOfJSON(body []byte) Params {
	var fields map[string]any
	if json.Unmarshal(body, &fields) != nil {
		return paramList(nil)
	}
	l := make(paramList, 0, len(fields))
	for name, value := range fields {
		switch v := value.(type) {
		case string, bool, float64:
			l = append(l, shown(name, fmt.Sprint(v)))
		}
	}
	return l.sorted()
}

func (l paramList) sorted() Params {
	slices.SortFunc(l, func(a, b param) int { return strings.Compare(a.name, b.name) })
	return l
}

// shown returns a parameter as records contain it. The list names the parameters that are known not to be secret,
// because a new parameter may be secret.
func shown(name, value string) param {
	last := name[strings.LastIndexByte(name, '.')+1:]
	if last != "" && '0' <= last[0] && last[0] <= '9' { // an element of a list: ActionNames.member.1
		last, _, _ = strings.Cut(name, ".")
	}
	switch last {
	case "UserName", "GroupName", "RoleName", "PolicyName", "NewUserName", "NewGroupName", "NewPath", "Path", "PathPrefix", "PolicyArn", "PolicyArns", "RoleArn", "RoleSessionName", "PermissionsBoundary",
		"PolicyDocument", "AssumeRolePolicyDocument", "Policy", "Description", "MaxSessionDuration", "DurationSeconds", "AccessKeyId", "Status", "VersionId", "SetAsDefault", "AccountAlias",
		"Key", "Value", "TagKeys", "MaxItems", "Scope", "OnlyAttached", "Url", "ThumbprintList", "ClientIDList", "ClientID", "OpenIDConnectProviderArn", "ProviderId", "PrincipalArn", "Name",
		"ActionNames", "ResourceArns", "PolicySourceArn", "PolicyUsageFilter", "EntityFilter", "PasswordResetRequired", "arn", "SourceIdentity", "SerialNumber",
		"KeyId", "KeySpec", "KeyUsage", "Origin", "AliasName", "TargetKeyId", "PendingWindowInDays", "RotationPeriodInDays", "NumberOfBytes", "EncryptionAlgorithm", "SourceKeyId", "DestinationKeyId", "Limit",
		"StartTime", "EndTime", "MaxResults", "EventCategory", "LDAPUsername":
		return param{name, value}
	}
	return param{name, hidden}
}
