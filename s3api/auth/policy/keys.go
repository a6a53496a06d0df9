package policy

import "strings"

// keyName returns the name of a condition key in the form that Keys expects: in lower case up to the first slash. The
// name of a tag follows the slash. known is false for keys for which cairn never has a value: a condition on them would
// not have the expected effect.
func keyName(s string, f form) (name string, known bool) {
	name, tag, tagged := strings.Cut(s, "/")
	name = strings.ToLower(name)
	switch service, key, _ := strings.Cut(name, ":"); service {
	case "aws", "s3":
	case "iam", "sts":
		if tagged {
			name += "/" + tag
		}
		return name, f != ofBucket && key != ""
	default: // claims of an identity provider, ISSUER:sub; and services whose requests do not go through this package
		return strings.ToLower(s), f != ofBucket && strings.Contains(s, ":")
	}
	switch name {
	// Keys of all requests, or of some kinds.
	case "aws:sourceip", "aws:securetransport", "aws:useragent", "aws:referer", "aws:currenttime", "aws:epochtime", "aws:userid", "aws:username", "aws:requestedregion",
		"aws:principaltype", "aws:principalarn", "aws:principalaccount", "aws:resourceaccount", "s3:resourceaccount", "aws:viaawsservice", "aws:principalisawsservice",
		"s3:prefix", "s3:delimiter", "s3:max-keys", "s3:versionid", "s3:authtype", "s3:signatureversion", "s3:signatureage", "s3:tlsversion",
		"s3:x-amz-acl", "s3:x-amz-copy-source", "s3:x-amz-metadata-directive", "s3:x-amz-storage-class", "s3:x-amz-content-sha256", "s3:x-amz-website-redirect-location",
		"s3:x-amz-server-side-encryption", "s3:x-amz-server-side-encryption-aws-kms-key-id", "s3:x-amz-server-side-encryption-customer-algorithm",
		"s3:x-amz-grant-read", "s3:x-amz-grant-write", "s3:x-amz-grant-read-acp", "s3:x-amz-grant-write-acp", "s3:x-amz-grant-full-control",
		"s3:if-match", "s3:if-none-match", "s3:requestobjecttagkeys", "s3:objectcreationoperation", "s3:locationconstraint", "s3:x-amz-object-ownership", "s3:x-amz-bucket-namespace",
		"s3:object-lock-mode", "s3:object-lock-legal-hold", "s3:object-lock-retain-until-date", "s3:object-lock-remaining-retention-days":
		return name, !tagged
	// Keys of sessions.
	case "aws:federatedprovider", "aws:tokenissuetime", "aws:multifactorauthpresent", "aws:multifactorauthage", "aws:sourceidentity":
		return name, !tagged
	// Keys that no request to cairn has: there are no such networks, organizations and calling services.
	case "aws:sourcevpc", "aws:sourcevpce", "aws:vpcsourceip", "aws:sourcearn", "aws:sourceaccount", "aws:sourceowner", "aws:sourceorgid", "aws:sourceorgpaths", "aws:principalorgid",
		"aws:principalorgpaths", "aws:principalservicename", "aws:principalservicenameslist", "aws:calledvia", "aws:calledviafirst", "aws:calledvialast",
		"aws:resourceorgid", "aws:resourceorgpaths", "aws:ec2instancesourcevpc", "aws:ec2instancesourceprivateipv4",
		"s3:dataaccesspointarn", "s3:dataaccesspointaccount", "s3:accesspointnetworkorigin", "s3:accessgrantsinstancearn", "s3:inventoryaccessibleoptionalfields",
		"s3:isreplicationpauserequest", "s3:destinationregion":
		return name, !tagged
	case "s3:existingobjecttag", "s3:requestobjecttag", "s3:buckettag", "aws:principaltag", "aws:requesttag", "aws:resourcetag":
		return name + "/" + tag, tagged && tag != ""
	case "aws:tagkeys":
		return name, !tagged
	}
	return name, false
}

// actions returns the S3 actions that a bucket policy can contain, in lower case. The value is true for actions on
// objects.
func actions() map[string]bool {
	all := map[string]bool{}
	for _, name := range strings.Fields(`AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionTagging GetObject GetObjectAcl
		GetObjectAttributes GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionForReplication
		GetObjectVersionTagging GetObjectVersionTorrent InitiateReplication ListMultipartUploadParts ObjectOwnerOverrideToBucketOwner PutObject PutObjectAcl PutObjectLegalHold PutObjectRetention
		PutObjectTagging PutObjectVersionAcl PutObjectVersionTagging ReplicateDelete ReplicateObject ReplicateTags RestoreObject UpdateObjectEncryption
		DeleteObjectAnnotation GetObjectAnnotation ListObjectAnnotations PutObjectAnnotation
		DeleteObjectVersionAnnotation GetObjectVersionAnnotation ListObjectVersionAnnotations PutObjectVersionAnnotation`) {
		all["s3:"+strings.ToLower(name)] = true
	}
	for _, name := range strings.Fields(`CreateBucket CreateBucketMetadataTableConfiguration ListTagsForResource TagResource UntagResource DeleteBucket DeleteBucketMetadataTableConfiguration DeleteBucketPolicy DeleteBucketWebsite GetAccelerateConfiguration
		GetAnalyticsConfiguration GetBucketAbac GetBucketAcl GetBucketCORS GetBucketDefaultStorageClass GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration GetBucketNotification GetBucketObjectLockConfiguration
		GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration
		GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration GetMetricsConfiguration GetReplicationConfiguration ListBucket ListBucketMultipartUploads ListBucketVersions
		PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketAbac PutBucketAcl PutBucketCORS PutBucketDefaultStorageClass PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration
		PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutBucketWebsite PutEncryptionConfiguration
		PutIntelligentTieringConfiguration PutInventoryConfiguration PutLifecycleConfiguration PutMetricsConfiguration PutReplicationConfiguration UpdateBucketMetadataInventoryTableConfiguration
		UpdateBucketMetadataJournalTableConfiguration UpdateBucketMetadataAnnotationTableConfiguration`) {
		all["s3:"+strings.ToLower(name)] = false
	}
	return all
}
