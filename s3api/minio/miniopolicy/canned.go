package miniopolicy

// canned returns the policies that every MinIO server has, as documents of MinIO by name.
func canned() map[string]string {
	const all = `,"Resource":["arn:aws:s3:::*"]}`
	allow := func(actions string) string { return `{"Effect":"Allow","Action":[` + actions + `]` }
	doc := func(statements string) string { return `{"Version":"2012-10-17","Statement":[` + statements + `]}` }
	return map[string]string{
		"readonly":     doc(allow(`"s3:GetBucketLocation","s3:GetObject"`) + all),
		"writeonly":    doc(allow(`"s3:PutObject"`) + all),
		"readwrite":    doc(allow(`"s3:*"`) + all),
		"diagnostics":  doc(allow(`"admin:Profiling","admin:ServerInfo"`) + all),
		"consoleAdmin": doc(allow(`"admin:*"`) + `},` + allow(`"kms:*"`) + `},` + allow(`"s3:*"`) + all),
	}
}

// IsCanned reports whether every MinIO server has a policy of this name.
func IsCanned(name string) bool { return canned()[name] != "" }
