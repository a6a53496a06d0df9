package iamapi

import (
	"encoding/xml"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/query"
)

// absent returns the actions that list features which cairn does not have. They return empty lists, because tools call
// them before they delete a user or a role.
func absent() []action {
	var all []action
	empty := func(name, takes, list string, on func(*request) ([]string, error)) {
		all = append(all, action{name, takes + paging, on, func(*request) (any, error) { return nothing{list}, nil }})
	}
	user := oneself
	empty("ListMFADevices", "UserName", "MFADevices", user)
	empty("ListSSHPublicKeys", "UserName", "SSHPublicKeys", user)
	empty("ListSigningCertificates", "UserName", "Certificates", user)
	empty("ListServiceSpecificCredentials", "UserName ServiceName AllUsers", "ServiceSpecificCredentials", user)
	empty("ListVirtualMFADevices", "AssignmentStatus", "VirtualMFADevices", anything)
	empty("ListInstanceProfilesForRole", "RoleName*", "InstanceProfiles", of(iam.KindRole))
	empty("ListInstanceProfiles", "PathPrefix", "InstanceProfiles", anything)
	empty("ListServerCertificates", "PathPrefix", "ServerCertificateMetadataList", anything)
	empty("ListSAMLProviders", "", "SAMLProviderList", anything)
	for _, name := range []string{"GetAccountPasswordPolicy", "DeleteAccountPasswordPolicy"} {
		all = append(all, action{name, "", anything, func(r *request) (any, error) {
			return nil, &query.Error{Status: 404, Code: iam.NoSuchEntity, Message: "The Password Policy with domain name " + r.dir.Number() + " cannot be found."}
		}})
	}
	return all
}

// refused returns the names of the actions for unsupported features, with the reasons.
func refused() map[string]string {
	all := map[string]string{}
	for _, no := range []struct{ why, names string }{
		{"all accounts have AWS's default policy for passwords, of 8 characters and three kinds of them", "UpdateAccountPasswordPolicy"},
		{"devices for multi-factor authentication are not served", `CreateVirtualMFADevice DeleteVirtualMFADevice EnableMFADevice DeactivateMFADevice ResyncMFADevice GetMFADevice
			ListMFADeviceTags TagMFADevice UntagMFADevice`},
		{"there are no instances, services and consoles that would use it", `CreateInstanceProfile DeleteInstanceProfile GetInstanceProfile AddRoleToInstanceProfile RemoveRoleFromInstanceProfile
			ListInstanceProfileTags TagInstanceProfile UntagInstanceProfile CreateServiceLinkedRole DeleteServiceLinkedRole GetServiceLinkedRoleDeletionStatus
			CreateServiceSpecificCredential DeleteServiceSpecificCredential ResetServiceSpecificCredential UpdateServiceSpecificCredential
			UploadSSHPublicKey DeleteSSHPublicKey GetSSHPublicKey UpdateSSHPublicKey UploadSigningCertificate DeleteSigningCertificate UpdateSigningCertificate
			UploadServerCertificate DeleteServerCertificate GetServerCertificate UpdateServerCertificate ListServerCertificateTags TagServerCertificate UntagServerCertificate`},
		{"SAML is not served: use a provider of OpenID Connect", "CreateSAMLProvider DeleteSAMLProvider GetSAMLProvider UpdateSAMLProvider ListSAMLProviderTags TagSAMLProvider UntagSAMLProvider"},
		{"reports are not served", `GenerateCredentialReport GetCredentialReport GenerateServiceLastAccessedDetails GetServiceLastAccessedDetails GetServiceLastAccessedDetailsWithEntities
			GenerateOrganizationsAccessReport GetOrganizationsAccessReport ListPoliciesGrantingServiceAccess GetContextKeysForCustomPolicy GetContextKeysForPrincipalPolicy`},
		{"there are no regions that would differ in it", "SetSecurityTokenServicePreferences"},
		{"there are no organizations of accounts", `EnableOrganizationsRootCredentialsManagement DisableOrganizationsRootCredentialsManagement EnableOrganizationsRootSessions
			DisableOrganizationsRootSessions ListOrganizationsFeatures`},
		{"requests for delegation are not served", `CreateDelegationRequest AcceptDelegationRequest AssociateDelegationRequest GetDelegationRequest ListDelegationRequests
			RejectDelegationRequest SendDelegationToken UpdateDelegationRequest GetHumanReadableSummary`},
		{"tokens for services elsewhere are not made", "EnableOutboundWebIdentityFederation DisableOutboundWebIdentityFederation GetOutboundWebIdentityFederationInfo"},
	} {
		for name := range strings.FieldsSeq(no.names) {
			all[name] = no.why
		}
	}
	return all
}

// nothing is an empty listing.
type nothing struct{ list string }

// MarshalXML implements xml.Marshaler.
func (n nothing) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	err := e.EncodeToken(start)
	if err == nil {
		err = e.EncodeElement(struct{}{}, xml.StartElement{Name: xml.Name{Local: n.list}})
	}
	if err == nil {
		err = e.EncodeElement(false, xml.StartElement{Name: xml.Name{Local: "IsTruncated"}})
	}
	if err == nil {
		err = e.EncodeToken(start.End())
	}
	return err
}
