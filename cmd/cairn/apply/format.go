package apply

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/rules/limit"
	"cairn/server/limits"
)

// fileShape returns the table of all fields of a file.
func fileShape() shape {
	path := text("path").withDefault("/").doc("The path in the ARN. It cannot be changed later.")
	tags := mapOf("tags", text(""))
	attached := names("policies").doc("All attached policies, by name or ARN.")
	inline := mapOf("inlinePolicies", document("")).doc("All inline policies, by name.")
	boundary := text("boundary").is(removable).doc("The permissions boundary, by name or ARN.")
	return record("",
		text("$schema").doc("For editors. cairn ignores it."),
		text("name").checked(checkFileName).doc("Marks the users of this file, so that cairn can disable those that you remove."),
		names("unlock").doc("The IDs of interrupted runs of other files, whose lockouts this file ends."),
		record("account", limitsShape("account"), publicAccessShape()).doc("Settings of the root account."),
		mapOf("eventTargets", targetShape()).doc("Targets of events, by name."),
		mapOf("buckets", bucketShape()).doc("Buckets, by name. Settings have the JSON shapes of aws-cli."),
		mapOf("policies", record("", path, text("description"), tags, document("document").is(required))).doc("Managed policies, by name."),
		mapOf("groups", record("", path, attached, inline)).doc("Groups, by name."),
		mapOf("users", record("", path, boolean("disabled"), tags, boundary, names("groups").doc("All groups of the user."), attached, inline,
			limitsShape("user"),
			mapOf("keys", record("", secretShape("secret").is(required), boolean("disabled"))).doc("All keys of the user, by access key."),
			secretShape("initialPassword").doc("The password for the console, if the user has none yet."),
			names("confirm").doc("The revocations that the file may undo, as the message names them."),
		)).doc("Users, by name."),
		mapOf("identityProviders", record("", names("clientIDs"), names("thumbprints"), tags)).doc("OpenID Connect providers, by URL."),
		mapOf("roles", record("", path, text("description"), number("maxSessionSeconds").withDefault("3600"), tags, boundary,
			document("trustPolicy").is(required), attached, inline, limitsShape("role"),
		)).doc("Roles, by name."),
	)
}

func checkFileName(v any) (any, error) {
	if !regexp.MustCompile(`^[\w.-]{1,64}$`).MatchString(asText(v)) {
		return nil, errors.New("use 1 to 64 letters, digits, dots, underscores and hyphens")
	}
	return v, nil
}

func secretShape(name string) shape {
	return record(name, text("env").doc("The variable that contains the secret."), text("file").doc("The file that contains the secret."),
		boolean("optional").doc("If the variable or file does not exist, keep the secret that the store has."),
	).checked(func(v any) (any, error) {
		if o := asObject(v); o.has("env") == o.has("file") {
			return nil, errors.New("specify either env or file")
		}
		return v, nil
	})
}

func targetShape() shape {
	age := func(v any) (any, error) {
		d, err := time.ParseDuration(asText(v))
		if err != nil || d < time.Millisecond {
			return nil, errors.New("use a duration like 24h")
		}
		return d.Truncate(time.Millisecond).String(), nil
	}
	return record("", text("kind").is(required).doc("See 'cairn events target kinds'."), mapOf("settings", text("")),
		mapOf("secrets", secretShape("")), text("whenFull", "drop", "hold").withDefault("drop"), number("queueMax").withDefault("0"),
		text("maxAge").checked(age), boolean("cloudEvents"), boolean("minioFormat"))
}

func limitsShape(subject string) shape {
	s := record("limits").doc("All quotas and rate limits, with the names of the flags of 'cairn limits set'.")
	for _, f := range new(limit.Set).Fields() {
		if f.Kinds == "" || strings.Contains(f.Kinds, subject) {
			s.fields = append(s.fields, text(f.Name).withDefault("none").checked(func(v any) (any, error) {
				n, err := limits.Parse(f, asText(v))
				return formatLimit(f, n), err
			}))
		}
	}
	return s
}

// formatLimit returns the shortest exact spelling of a limit.
func formatLimit(f limit.Field, n int64) string {
	if n == 0 {
		return "none"
	}
	best, decimal, binary := strconv.FormatInt(n, 10), int64(1), int64(1)
	for _, prefix := range []string{"K", "M", "G", "T", "P"} {
		if decimal, binary = decimal*1000, binary*1024; f.Bytes && n%decimal == 0 {
			best = strconv.FormatInt(n/decimal, 10) + prefix + "B"
		} else if f.Bytes && n%binary == 0 {
			best = strconv.FormatInt(n/binary, 10) + prefix + "iB"
		}
	}
	return best
}

func bucketShape() shape {
	s := record("")
	for _, setting := range bucketSettings() {
		s.fields = append(s.fields, setting.shape)
	}
	s.fields = append(s.fields, historyShape(), limitsShape("bucket"), confirmShape())
	return s
}

// setting is a field of a bucket that is a subresource in S3.
type setting struct {
	shape
	sub  string // the query parameter
	root string // of the XML document; for a text, the path of its element
}

// bucketSettings returns the settings in an order in which a new bucket accepts them.
func bucketSettings() []setting {
	plural := func(name string) shape { return listOf(name+"s", text(name)) }
	grant := record("Grant", record("Grantee", text("Type", "CanonicalUser", "Group").is(required), text("ID"), text("URI")).is(required),
		text("Permission", "FULL_CONTROL", "READ", "WRITE", "READ_ACP", "WRITE_ACP").is(required))
	return []setting{
		{text("versioning", "Enabled", "Suspended"), "versioning", "VersioningConfiguration/Status"},
		{record("objectLock", text("ObjectLockEnabled", "Enabled").is(required),
			record("Rule", record("DefaultRetention", text("Mode", "GOVERNANCE", "COMPLIANCE"), number("Days"), number("Years"))),
		), "object-lock", "ObjectLockConfiguration"},
		{record("encryption", listOf("Rules", record("Rule",
			record("ApplyServerSideEncryptionByDefault", text("SSEAlgorithm", "AES256", "aws:kms").withDefault("AES256"), text("KMSMasterKeyID")),
			boolean("BucketKeyEnabled"), record("BlockedEncryptionTypes", listOf("EncryptionType", text("EncryptionType"))),
		)).is(required)), "encryption", "ServerSideEncryptionConfiguration"},
		{text("defaultStorageClass", "STANDARD", "INTELLIGENT_TIERING").withDefault("STANDARD"), "default-storage-class", "DefaultStorageClassConfiguration/DefaultStorageClass"},
		{mapOf("tags", text("")), "tagging", "Tagging"},
		{text("abac", "Enabled", "Disabled").withDefault("Disabled").doc("Whether policies can use the bucket's tags."), "abac", "AbacStatus/Status"},
		{text("ownership", ownerEnforced, "BucketOwnerPreferred", "ObjectWriter"), "ownershipControls", "OwnershipControls/Rule/ObjectOwnership"},
		{listOf("acl", grant).is(unordered).doc("All grants, except the owner's full control."), "acl", "AccessControlPolicy"},
		{document("policy").is(removable), "policy", ""},
		{publicAccessShape(), "publicAccessBlock", "PublicAccessBlockConfiguration"},
		{record("cors", listOf("CORSRules", record("CORSRule", text("ID"), plural("AllowedOrigin"), plural("AllowedMethod"),
			plural("AllowedHeader"), plural("ExposeHeader"), number("MaxAgeSeconds")))).is(removable), "cors", "CORSConfiguration"},
		{websiteShape(), "website", "WebsiteConfiguration"},
		{record("logging", record("LoggingEnabled", text("TargetBucket").is(required), text("TargetPrefix"),
			record("TargetObjectKeyFormat", record("SimplePrefix"),
				record("PartitionedPrefix", text("PartitionDateSource", "EventTime", "DeliveryTime").withDefault("EventTime")).is(marker)),
		).is(required)).is(removable), "logging", "BucketLoggingStatus"},
		{notificationShape(), "notification", "NotificationConfiguration"},
		{replicationShape(), "replication", "ReplicationConfiguration"},
		{listOf("intelligentTiering", record("IntelligentTieringConfiguration", text("Id").is(required), statusShape(), filterShape(),
			listOf("Tierings", record("Tiering", number("Days"), text("AccessTier"))).is(unordered),
		)).is(unordered), "intelligent-tiering", "IntelligentTieringConfiguration"},
		{lifecycleShape(), "lifecycle", "LifecycleConfiguration"},
	}
}

const (
	ownerEnforced = "BucketOwnerEnforced"
	minimumSize   = "TransitionDefaultMinimumObjectSize" // a header in S3
)

func statusShape() shape { return text("Status", "Enabled", "Disabled").is(required) }
func tagShape() shape    { return record("Tag", text("Key").is(required), text("Value")) }

func publicAccessShape() shape {
	return record("publicAccessBlock", boolean("BlockPublicAcls"), boolean("IgnorePublicAcls"), boolean("BlockPublicPolicy"),
		boolean("RestrictPublicBuckets")).is(removable)
}

func filterShape(more ...shape) shape {
	and := record("And", append([]shape{text("Prefix"), listOf("Tags", tagShape()).is(unordered)}, more...)...)
	return record("Filter", append([]shape{text("Prefix"), tagShape(), and}, more...)...)
}

func lifecycleShape() shape {
	date := text("Date").checked(func(v any) (any, error) {
		for _, layout := range []string{time.RFC3339, time.DateOnly} {
			if t, err := time.Parse(layout, asText(v)); err == nil {
				return t.UTC().Format(time.RFC3339), nil
			}
		}
		return nil, errors.New("use a date like 2030-01-31")
	})
	days, noncurrent, newer := number("Days").withDefault("0"), number("NoncurrentDays").withDefault("0"), number("NewerNoncurrentVersions").withDefault("0")
	return record("lifecycle", listOf("Rules", record("Rule", text("ID").is(serverSets), statusShape(), text("Prefix"),
		filterShape(number("ObjectSizeGreaterThan"), number("ObjectSizeLessThan")),
		listOf("Transitions", record("Transition", days, date, text("StorageClass"))).is(unordered),
		record("Expiration", days, date, boolean("ExpiredObjectDeleteMarker")),
		listOf("NoncurrentVersionTransitions", record("NoncurrentVersionTransition", noncurrent, newer, text("StorageClass"))).is(unordered),
		record("NoncurrentVersionExpiration", noncurrent, newer),
		record("AbortIncompleteMultipartUpload", number("DaysAfterInitiation")),
	)).is(unordered),
		text(minimumSize, "all_storage_classes_128K", "varies_by_storage_class").withDefault("all_storage_classes_128K"),
	).is(removable)
}

func websiteShape() shape {
	host, protocol := text("HostName"), text("Protocol", "http", "https")
	return record("website", record("RedirectAllRequestsTo", host, protocol), record("IndexDocument", text("Suffix")),
		record("ErrorDocument", text("Key")), listOf("RoutingRules", record("RoutingRule",
			record("Condition", text("HttpErrorCodeReturnedEquals"), text("KeyPrefixEquals")),
			record("Redirect", host, text("HttpRedirectCode"), protocol, text("ReplaceKeyPrefixWith").is(marker), text("ReplaceKeyWith").is(marker)),
		)).is(wrapped)).is(removable)
}

func notificationShape() shape {
	name := text("Name").checked(func(v any) (any, error) { return strings.ToLower(asText(v)), nil })
	filters := listOf("FilterRules", record("FilterRule", name, text("Value").is(required))).is(unordered).checked(func(v any) (any, error) {
		return slices.DeleteFunc(asList(v), func(rule any) bool { return asObject(rule).text("Value") == "" }), nil
	})
	rules := func(kind, element string) shape {
		return listOf(kind+"Configurations", record(element+"Configuration", text("Id").is(serverSets), text(kind+"Arn").inXML(element).is(required),
			listOf("Events", text("Event")).is(unordered|required), record("Filter", record("Key", filters).inXML("S3Key")))).is(unordered)
	}
	return record("notification", rules("Topic", "Topic"), rules("Queue", "Queue"), rules("LambdaFunction", "CloudFunction"),
		record("EventBridgeConfiguration").is(marker)).is(removable).checked(func(v any) (any, error) {
		if asObject(v).isEmpty() {
			return none{}, nil
		}
		return v, nil
	})
}

func replicationShape() shape {
	option := func(name string, more ...shape) shape {
		return record(name, append([]shape{statusShape()}, more...)...)
	}
	deletes := option("DeleteReplication").checked(func(v any) (any, error) {
		if asObject(v)["Status"] == "Disabled" { // the same as its absence: see replicationToSend
			v = nil
		}
		return v, nil
	})
	return record("replication", text("Role"), listOf("Rules", record("Rule", text("ID").is(serverSets), number("Priority").withDefault("0"),
		statusShape(), text("Prefix"), filterShape(),
		record("SourceSelectionCriteria", option("SseKmsEncryptedObjects"), option("ReplicaModifications")), option("ExistingObjectReplication"),
		record("Destination", text("Bucket").is(required), text("Account"), text("StorageClass"), record("AccessControlTranslation", text("Owner")),
			record("EncryptionConfiguration", text("ReplicaKmsKeyID")), option("ReplicationTime", record("Time", number("Minutes"))),
			option("Metrics", record("EventThreshold", number("Minutes")))).is(required),
		record("DeleteMarkerReplication", statusShape().withDefault("Disabled")), deletes,
	)).is(unordered)).is(removable)
}
