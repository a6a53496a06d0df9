package policy

import (
	"math"
	"slices"
	"strings"
)

// A condition key exists only for the actions that list it in AWS's Service Authorization Reference. For all other
// actions it is absent, whatever the client sends. Otherwise, a client could meet a condition by adding a query
// parameter or a header that its request does not need.

// actionsWith returns the actions of its service that have a condition key, in lower case and separated by spaces. ""
// means all of them. After a "-", the result lists the actions that do not have the key. Keys that begin with aws:
// belong to no service, and only the request determines whether it has them.
func actionsWith(key string) string {
	name, _, _ := strings.Cut(key, "/")
	switch service, name, _ := strings.Cut(name, ":"); service {
	case "s3":
		return s3ActionsWith(name)
	case "iam":
		return iamActionsWith(name)
	case "sts":
		return stsActionsWith(name)
	case "kms":
		return kmsActionsWith(name)
	}
	return ""
}

func s3ActionsWith(key string) string {
	const made = "bypassgovernanceretention putobject"
	switch key {
	case "prefix": // unlike at AWS, so that a user of one prefix can find its uploads without seeing those of others
		return "listbucket listbucketmultipartuploads listbucketversions"
	case "delimiter", "max-keys":
		return "listbucket listbucketversions"
	case "versionid":
		return "deleteobjectversion deleteobjectversionannotation deleteobjectversiontagging getobjectversion getobjectversionacl getobjectversionannotation getobjectversionattributes " +
			"getobjectversiontagging getobjectversiontorrent listobjectversionannotations putobjectversionacl putobjectversionannotation putobjectversiontagging"
	case "existingobjecttag":
		return "deleteobjectannotation deleteobjecttagging deleteobjectversionannotation deleteobjectversiontagging getobject getobjectacl getobjectannotation getobjectattributes getobjecttagging " +
			"getobjectversion getobjectversionacl getobjectversionannotation getobjectversionattributes getobjectversiontagging listobjectannotations listobjectversionannotations putobjectacl " +
			"putobjectannotation putobjecttagging putobjectversionacl putobjectversionannotation putobjectversiontagging updateobjectencryption"
	case "requestobjecttag", "requestobjecttagkeys":
		return made + " putobjecttagging putobjectversiontagging"
	case "objectcreationoperation", "if-none-match":
		return "putobject"
	case "if-match":
		return "deleteobject putobject"
	case "locationconstraint":
		return "createaccesspoint createbucket"
	case "x-amz-object-ownership", "x-amz-bucket-namespace":
		return "createbucket"
	case "object-lock-legal-hold":
		return "putobject putobjectlegalhold"
	case "object-lock-mode", "object-lock-retain-until-date", "object-lock-remaining-retention-days":
		return "putobject putobjectretention"
	case "x-amz-acl":
		return made + " createaccesspoint createbucket putbucketacl putobjectacl putobjectversionacl"
	case "x-amz-grant-read", "x-amz-grant-write", "x-amz-grant-read-acp", "x-amz-grant-write-acp", "x-amz-grant-full-control":
		return made + " createbucket putbucketacl putobjectacl putobjectversionacl"
	case "x-amz-copy-source", "x-amz-metadata-directive", "x-amz-website-redirect-location":
		return made
	case "x-amz-storage-class":
		return made + " putobjectacl putobjectversionacl"
	case "x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id":
		return made + " replicateobject updateobjectencryption"
	case "x-amz-server-side-encryption-customer-algorithm":
		return made + " replicateobject"
	case "isreplicationpauserequest":
		return "putreplicationconfiguration"
	case "destinationregion":
		return "pausereplication"
	case "inventoryaccessibleoptionalfields":
		return "putinventoryconfiguration"
	case "authtype", "signatureage", "signatureversion", "tlsversion":
		return "-allowvendedlogdeliveryforresource initiatereplication putaccesspointpublicaccessblock"
	case "x-amz-content-sha256":
		return "-allowvendedlogdeliveryforresource createmultiregionaccesspoint deletemultiregionaccesspoint describemultiregionaccesspointoperation getbucketobjectlockconfiguration " +
			"getmultiregionaccesspoint getmultiregionaccesspointpolicy getmultiregionaccesspointpolicystatus getmultiregionaccesspointroutes initiatereplication listmultiregionaccesspoints " +
			"putaccesspointpublicaccessblock putbucketobjectlockconfiguration putmultiregionaccesspointpolicy submitmultiregionaccesspointroutes"
	}
	return ""
}

func iamActionsWith(key string) string {
	switch key {
	case "permissionsboundary":
		return "attachrolepolicy attachuserpolicy createrole createuser deleterole deleterolepermissionsboundary deleterolepolicy deleteuserpermissionsboundary deleteuserpolicy detachrolepolicy " +
			"detachuserpolicy getrole putrolepermissionsboundary putrolepolicy putuserpermissionsboundary putuserpolicy updateassumerolepolicy updaterole updateroledescription"
	case "policyarn":
		return "attachgrouppolicy attachrolepolicy attachuserpolicy detachgrouppolicy detachrolepolicy detachuserpolicy"
	case "roletemplatearn":
		return "attachrolepolicy createrole getrole putrolepermissionsboundary putrolepolicy tagrole"
	case "passedtoservice", "associatedresourcearn":
		return "passrole"
	case "awsservicename":
		return "createservicelinkedrole"
	case "organizationspolicyid":
		return "generateorganizationsaccessreport"
	case "registersecuritykey", "fido-certification", "fido-fips-140-2-certification", "fido-fips-140-3-certification":
		return "enablemfadevice"
	case "servicespecificcredentialagedays":
		return "createservicespecificcredential"
	case "servicespecificcredentialservicename":
		return "createservicespecificcredential deleteservicespecificcredential resetservicespecificcredential updateservicespecificcredential"
	case "accountpropertynamespaces":
		return "getaccountproperties putaccountproperties"
	case "delegationduration", "notificationchannel", "templatearn":
		return "createdelegationrequest"
	case "delegationrequestowner":
		return "acceptdelegationrequest associatedelegationrequest createdelegationrequest getdelegationrequest gethumanreadablesummary listdelegationrequests rejectdelegationrequest senddelegationtoken"
	}
	return ""
}

// stsActionsWith returns more actions than AWS's list. One call needs permission for sts:TagSession and
// sts:SetSourceIdentity in addition to its own action, and trust policies have one statement for all of them. Every
// call that creates a session has a duration.
func stsActionsWith(key string) string {
	switch key {
	case "externalid":
		return "assumerole tagsession setsourceidentity"
	case "rolesessionname", "sourceidentity", "transitivetagkeys":
		return "assumerole assumerolewithwebidentity assumerolewithsaml tagsession setsourceidentity"
	case "durationseconds":
		return "assumerole assumerolewithwebidentity assumerolewithsaml tagsession setsourceidentity getservicebearertoken getwebidentitytoken"
	case "awsservicename":
		return "getservicebearertoken"
	case "identitytokenaudience", "signingalgorithm":
		return "getwebidentitytoken"
	case "requestcontext", "requestcontextproviders":
		return "setcontext"
	case "roleauthorizedbyidp":
		return "assumerolewithwebidentity"
	case "taskpolicyarn":
		return "assumeroot"
	}
	return ""
}

func kmsActionsWith(key string) string {
	const (
		encrypt = "decrypt encrypt generatedatakey generatedatakeywithoutplaintext generatedatakeypair generatedatakeypairwithoutplaintext reencryptfrom reencryptto"
		keyless = "-connectcustomkeystore createcustomkeystore deletecustomkeystore describecustomkeystores disconnectcustomkeystore generaterandom listaliases listkeys listretirablegrants updatecustomkeystore"
	)
	switch key {
	case "encryptionalgorithm":
		return encrypt
	case "encryptioncontextkeys":
		return encrypt + " creategrant retiregrant"
	case "requestalias":
		return encrypt + " describekey getpublickey sign verify generatemac verifymac derivesharedsecret"
	case "keyorigin", "keyspec", "keyusage", "multiregion", "multiregionkeytype":
		return keyless
	case "resourcealiases":
		return keyless + " createkey"
	case "viaservice":
		return keyless + " synchronizemultiregionkey"
	case "calleraccount":
		return "-generaterandom listaliases listkeys listretirablegrants synchronizemultiregionkey"
	case "bypasspolicylockoutsafetycheck":
		return "createkey putkeypolicy"
	case "rotationperiodindays":
		return "enablekeyrotation"
	case "schedulekeydeletionpendingwindowindays":
		return "schedulekeydeletion"
	case "trailingdayswithoutkeyusage":
		return "disablekey schedulekeydeletion"
	case "reencryptonsamekey":
		return "reencryptfrom reencryptto"
	}
	if strings.HasPrefix(key, "encryptioncontext:") {
		return encrypt + " creategrant retiregrant"
	}
	return kmsActionsOfOthers(key)
}

// kmsActionsOfOthers returns the actions for condition keys of asymmetric keys, grants, imported key material and
// multi-Region keys.
func kmsActionsOfOthers(key string) string {
	switch key {
	case "datakeypairspec":
		return "generatedatakeypair generatedatakeypairwithoutplaintext"
	case "expirationmodel", "validto":
		return "importkeymaterial"
	case "wrappingalgorithm", "wrappingkeyspec":
		return "getparametersforimport"
	case "grantconstraintsourcearn", "granteeprincipal", "granteeserviceprincipal", "grantoperations", "retiringprincipal", "retiringserviceprincipal":
		return "creategrant"
	case "grantconstrainttype":
		return "creategrant retiregrant"
	case "grantisforawsresource":
		return "creategrant listgrants revokegrant"
	case "keyagreementalgorithm":
		return "derivesharedsecret"
	case "macalgorithm":
		return "generatemac verifymac"
	case "messagetype", "signingalgorithm":
		return "sign verify"
	case "primaryregion":
		return "updateprimaryregion"
	case "replicaregion":
		return "replicatekey"
	}
	return ""
}

// serviceOf returns the only service whose actions have a condition key, or "" if there can be several. iam:ResourceTag
// also exists for assumed roles.
func serviceOf(key string) string {
	switch service, _, _ := strings.Cut(key, ":"); service {
	case "s3", "sts", "kms":
		return service
	case "iam":
		if !strings.HasPrefix(key, "iam:resourcetag/") {
			return service
		}
	}
	return ""
}

// hasKey reports whether requests for the action of the evaluation can have a condition key.
func (e *evaluation) hasKey(key string) bool {
	service := serviceOf(key)
	if service == "" {
		return true
	}
	n := len(service)
	if len(e.action) <= n || e.action[n] != ':' || string(e.action[:n]) != service {
		return false
	}
	return lists(actionsWith(key), e.action[n+1:])
}

// lists reports whether an action, without its service, is in a result of actionsWith.
func lists(with string, action []byte) bool {
	with, but := strings.CutPrefix(with, "-")
	if with == "" {
		return true
	}
	for more := true; more; {
		var one string
		if one, with, more = strings.Cut(with, " "); one == string(action) {
			return !but
		}
	}
	return but
}

// Unsupported returns why a document should not be stored, or nil. It returns an error if none of the actions in a
// statement supports one of its conditions, because the statement would never have the expected effect. In a bucket
// policy, each action without a wildcard must support the condition, and no resource can be "*". Stored documents keep
// their meaning: the key is absent.
func (p *Policy) Unsupported() error {
	if err := p.CheckNumbers(); err != nil {
		return err
	}
	if p.excepts {
		return bad("The trust policy of a role cannot have NotPrincipal: name who may assume the role as Principal")
	}
	for i := range p.statements {
		s := &p.statements[i]
		if p.form == ofBucket && slices.ContainsFunc(s.resources, func(r resource) bool { return r.whole }) {
			return bad("Policy has invalid resource: *. Name the bucket and its objects, as in arn:aws:s3:::BUCKET and arn:aws:s3:::BUCKET/*")
		}
		if s.not.action {
			continue
		}
		for j := range s.conditions {
			key, supported := s.conditions[j].key, false
			for k, pattern := range s.actions {
				ok := isSupported(pattern, key)
				if !ok && p.form == ofBucket && !isWild(pattern) {
					return noKey(s, s.text.actions[k], key)
				}
				supported = supported || ok
			}
			if !supported {
				return noKey(s, some(s.text.actions), key)
			}
		}
	}
	return nil
}

func noKey(s *statement, actions, key string) error {
	return inLine(bad("Conditions do not apply to combination of actions and resources in statement: requests for %s have no condition key %s", actions, key), s.text.line)
}

// isSupported reports whether one of the actions that a pattern matches has a condition key.
func isSupported(pattern, key string) bool {
	service := serviceOf(key)
	if service == "" {
		return true
	}
	of, name, _ := strings.Cut(pattern, ":")
	if !match([]byte(of), []byte(service)) {
		return false
	}
	with := actionsWith(key)
	if with == "" || with[0] == '-' {
		return isWild(pattern) || lists(with, []byte(name))
	}
	for action := range strings.FieldsSeq(with) {
		if match([]byte(pattern), []byte(service+":"+action)) {
			return true
		}
	}
	return false
}

// CheckNumbers is the part of Unsupported that also applies to the policy of a new session. It rejects NaN, which
// matches no number, even in a Deny. The parser accepts it, because stored policies must keep loading.
func (p *Policy) CheckNumbers() error {
	for i := range p.statements {
		for _, c := range p.statements[i].conditions {
			if slices.ContainsFunc(c.values, func(v value) bool { return math.IsNaN(v.number) }) {
				return bad("Invalid value in a condition: NaN. Compare %s with a number", c.key)
			}
		}
	}
	return nil
}
