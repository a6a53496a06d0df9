package policy

import "strings"

// identityOnlyActions returns the actions of a service that bucket policies cannot contain, from AWS's Service
// Authorization Reference. known is false for other services.
func identityOnlyActions(service string) (names string, known bool) {
	switch service {
	case "s3":
		return `AllowVendedLogDeliveryForResource AssociateAccessGrantsIdentityCenter CreateAccessGrant CreateAccessGrantsInstance CreateAccessGrantsLocation CreateAccessPoint
			CreateAccessPointForObjectLambda CreateJob CreateMultiRegionAccessPoint CreateStorageLensGroup DeleteAccessGrant DeleteAccessGrantsInstance DeleteAccessGrantsInstanceResourcePolicy
			DeleteAccessGrantsLocation DeleteAccessPoint DeleteAccessPointForObjectLambda DeleteAccessPointPolicy DeleteAccessPointPolicyForObjectLambda DeleteJobTagging
			DeleteMultiRegionAccessPoint DeleteStorageLensConfiguration DeleteStorageLensConfigurationTagging DeleteStorageLensGroup DescribeJob DescribeMultiRegionAccessPointOperation
			DissociateAccessGrantsIdentityCenter GetAccessGrant GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix GetAccessGrantsInstanceResourcePolicy GetAccessGrantsLocation
			GetAccessPoint GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda GetAccessPointPolicy GetAccessPointPolicyForObjectLambda GetAccessPointPolicyStatus
			GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock GetDataAccess GetJobTagging GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy
			GetMultiRegionAccessPointPolicyStatus GetMultiRegionAccessPointRoutes GetObjectVersionAnnotationForReplication GetStorageLensConfiguration GetStorageLensConfigurationTagging
			GetStorageLensDashboard GetStorageLensGroup ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations ListAccessPoints ListAccessPointsForObjectLambda ListAllMyBuckets
			ListCallerAccessGrants ListJobs ListMultiRegionAccessPoints ListStorageLensConfigurations ListStorageLensGroups PauseReplication PutAccessGrantsInstanceResourcePolicy
			PutAccessPointConfigurationForObjectLambda PutAccessPointPolicy PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock PutAccountPublicAccessBlock PutJobTagging
			PutMultiRegionAccessPointPolicy PutStorageLensConfiguration PutStorageLensConfigurationTagging ReplicateObjectAnnotation SubmitMultiRegionAccessPointRoutes UpdateAccessGrantsLocation
			UpdateJobPriority UpdateJobStatus UpdateStorageLensGroup`, true
	case "iam":
		return `AcceptDelegationRequest AddClientIDToOpenIDConnectProvider AddRoleToInstanceProfile AddUserToGroup AssociateDelegationRequest AttachGroupPolicy AttachRolePolicy AttachUserPolicy
			ChangePassword CreateAccessKey CreateAccountAlias CreateDelegationRequest CreateGroup CreateInstanceProfile CreateLoginProfile CreateOpenIDConnectProvider CreatePolicy
			CreatePolicyVersion CreateRole CreateSAMLProvider CreateServiceLinkedRole CreateServiceSpecificCredential CreateUser CreateVirtualMFADevice DeactivateMFADevice DeleteAccessKey
			DeleteAccountAlias DeleteAccountPasswordPolicy DeleteCloudFrontPublicKey DeleteGroup DeleteGroupPolicy DeleteInstanceProfile DeleteLoginProfile DeleteOpenIDConnectProvider
			DeletePolicy DeletePolicyVersion DeleteRole DeleteRolePermissionsBoundary DeleteRolePolicy DeleteSAMLProvider DeleteSSHPublicKey DeleteServerCertificate DeleteServiceLinkedRole
			DeleteServiceSpecificCredential DeleteSigningCertificate DeleteUser DeleteUserPermissionsBoundary DeleteUserPolicy DeleteVirtualMFADevice DetachGroupPolicy DetachRolePolicy
			DetachUserPolicy DisableOrganizationsRootCredentialsManagement DisableOrganizationsRootSessions DisableOutboundWebIdentityFederation EnableMFADevice
			EnableOrganizationsRootCredentialsManagement EnableOrganizationsRootSessions EnableOutboundWebIdentityFederation GenerateCredentialReport GenerateOrganizationsAccessReport
			GenerateServiceLastAccessedDetails GetAccessKeyLastUsed GetAccountAuthorizationDetails GetAccountEmailAddress GetAccountName GetAccountPasswordPolicy GetAccountProperties
			GetAccountSummary GetCloudFrontPublicKey GetContextKeysForCustomPolicy GetContextKeysForPrincipalPolicy GetCredentialReport GetDelegationRequest GetGroup GetGroupPolicy
			GetHumanReadableSummary GetInstanceProfile GetLoginProfile GetMFADevice GetOpenIDConnectProvider GetOrganizationsAccessReport GetOutboundWebIdentityFederationInfo GetPolicy
			GetPolicyVersion GetRole GetRolePolicy GetRoleTemplateVersion GetSAMLProvider GetSSHPublicKey GetServerCertificate GetServiceLastAccessedDetails
			GetServiceLastAccessedDetailsWithEntities GetServiceLinkedRoleDeletionStatus GetUser GetUserPolicy ListAccessKeys ListAccountAliases ListAttachedGroupPolicies
			ListAttachedRolePolicies ListAttachedUserPolicies ListCloudFrontPublicKeys ListDelegationRequests ListEntitiesForPolicy ListGroupPolicies ListGroups ListGroupsForUser
			ListInstanceProfileTags ListInstanceProfiles ListInstanceProfilesForRole ListMFADeviceTags ListMFADevices ListOpenIDConnectProviderTags ListOpenIDConnectProviders
			ListOrganizationsFeatures ListPolicies ListPoliciesGrantingServiceAccess ListPolicyTags ListPolicyVersions ListRolePolicies ListRoleTags ListRoles ListSAMLProviderTags
			ListSAMLProviders ListSSHPublicKeys ListSTSRegionalEndpointsStatus ListServerCertificateTags ListServerCertificates ListServiceSpecificCredentials ListSigningCertificates
			ListUserPolicies ListUserTags ListUsers ListVirtualMFADevices PassRole PutAccountProperties PutGroupPolicy PutRolePermissionsBoundary PutRolePolicy PutUserPermissionsBoundary
			PutUserPolicy RejectDelegationRequest RemoveClientIDFromOpenIDConnectProvider RemoveRoleFromInstanceProfile RemoveUserFromGroup ResetServiceSpecificCredential ResyncMFADevice
			SendDelegationToken SetDefaultPolicyVersion SetSTSRegionalEndpointStatus SetSecurityTokenServicePreferences SimulateCustomPolicy SimulatePrincipalPolicy TagInstanceProfile
			TagMFADevice TagOpenIDConnectProvider TagPolicy TagRole TagSAMLProvider TagServerCertificate TagUser UntagInstanceProfile UntagMFADevice UntagOpenIDConnectProvider UntagPolicy
			UntagRole UntagSAMLProvider UntagServerCertificate UntagUser UpdateAccessKey UpdateAccountEmailAddress UpdateAccountName UpdateAccountPasswordPolicy UpdateAssumeRolePolicy
			UpdateCloudFrontPublicKey UpdateGroup UpdateLoginProfile UpdateOpenIDConnectProviderThumbprint UpdateRole UpdateRoleDescription UpdateSAMLProvider UpdateSSHPublicKey
			UpdateServerCertificate UpdateServiceSpecificCredential UpdateSigningCertificate UpdateUser UploadCloudFrontPublicKey UploadSSHPublicKey UploadServerCertificate
			UploadSigningCertificate`, true
	case "kms":
		return `CancelKeyDeletion ConnectCustomKeyStore CreateAlias CreateCustomKeyStore CreateGrant CreateKey Decrypt DeleteAlias DeleteCustomKeyStore DeleteImportedKeyMaterial DeriveSharedSecret
			DescribeCustomKeyStores DescribeKey DisableKey DisableKeyRotation DisconnectCustomKeyStore EnableKey EnableKeyRotation Encrypt GenerateDataKey GenerateDataKeyPair
			GenerateDataKeyPairWithoutPlaintext GenerateDataKeyWithoutPlaintext GenerateMac GenerateRandom GetKeyLastUsage GetKeyPolicy GetKeyRotationStatus GetParametersForImport GetPublicKey
			ImportKeyMaterial ListAliases ListGrants ListKeyPolicies ListKeyRotations ListKeys ListResourceTags ListRetirableGrants PutKeyPolicy ReEncryptFrom ReEncryptTo ReplicateKey
			RetireGrant RevokeGrant RotateKeyOnDemand ScheduleKeyDeletion Sign SynchronizeMultiRegionKey TagResource UntagResource UpdateAlias UpdateCustomKeyStore UpdateKeyDescription
			UpdatePrimaryRegion Verify VerifyMac`, true
	case "cairn":
		return adminActions + "CreateShareLink UseSite", true
	case "sts":
		return `AssumeRole AssumeRoleWithSAML AssumeRoleWithWebIdentity AssumeRoot DecodeAuthorizationMessage GetAccessKeyInfo GetCallerIdentity GetDelegatedAccessToken GetFederationToken
			GetServiceBearerToken GetSessionToken GetWebIdentityToken SetContext SetSourceIdentity TagGetWebIdentityToken TagSession`, true
	}
	return "", false
}

// isKnownAction reports whether a pattern, in lower case, matches at least one existing action. Patterns for services
// that others does not list always match.
func isKnownAction(pattern string, ofBuckets map[string]bool) bool {
	service, name, _ := strings.Cut(pattern, ":")
	list, known := identityOnlyActions(service)
	if !known || isWild(service) {
		return true
	}
	if service == "s3" {
		for action := range ofBuckets {
			if match([]byte(pattern), []byte(action)) {
				return true
			}
		}
	}
	for action := range strings.FieldsSeq(list) {
		if match([]byte(name), []byte(strings.ToLower(action))) {
			return true
		}
	}
	return false
}

// suggestAction returns a hint if a name is an S3 operation whose action has another name, or "" otherwise.
func suggestAction(name string) string {
	const needs = `DeleteObjects:DeleteObject HeadObject:GetObject SelectObjectContent:GetObject HeadBucket:ListBucket ListObjects:ListBucket ListObjectsV2:ListBucket
		ListObjectVersions:ListBucketVersions ListBuckets:ListAllMyBuckets ListMultipartUploads:ListBucketMultipartUploads ListParts:ListMultipartUploadParts CopyObject:PutObject
		CreateMultipartUpload:PutObject UploadPart:PutObject UploadPartCopy:PutObject CompleteMultipartUpload:PutObject DeleteBucketCors:PutBucketCORS DeleteBucketTagging:PutBucketTagging
		GetBucketEncryption:GetEncryptionConfiguration PutBucketEncryption:PutEncryptionConfiguration DeleteBucketEncryption:PutEncryptionConfiguration
		GetBucketLifecycleConfiguration:GetLifecycleConfiguration PutBucketLifecycleConfiguration:PutLifecycleConfiguration DeleteBucketLifecycle:PutLifecycleConfiguration
		GetBucketNotificationConfiguration:GetBucketNotification PutBucketNotificationConfiguration:PutBucketNotification GetBucketReplication:GetReplicationConfiguration
		PutBucketReplication:PutReplicationConfiguration DeleteBucketReplication:PutReplicationConfiguration GetObjectLockConfiguration:GetBucketObjectLockConfiguration
		PutObjectLockConfiguration:PutBucketObjectLockConfiguration GetPublicAccessBlock:GetBucketPublicAccessBlock PutPublicAccessBlock:PutBucketPublicAccessBlock
		DeletePublicAccessBlock:PutBucketPublicAccessBlock`
	for pair := range strings.FieldsSeq(needs) {
		if operation, action, _ := strings.Cut(pair, ":"); strings.EqualFold(name, "s3:"+operation) {
			return ". The operation " + operation + " needs s3:" + action
		}
	}
	return ""
}

// Warnings describes the actions in the policy that do not exist, such as misspelled ones. They have no effect. AWS
// also accepts them in identity policies.
func (p *Policy) Warnings() (list []string) {
	ofBuckets := actions()
	for i := range p.statements {
		s := &p.statements[i]
		for j, pattern := range s.actions {
			if name := s.text.actions[j]; !isKnownAction(pattern, ofBuckets) {
				list = append(list, s.by+" names the unknown action "+name+suggestAction(name))
			}
		}
	}
	return list
}
