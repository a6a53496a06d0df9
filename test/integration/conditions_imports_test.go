//go:build integration

package integration

import (
	"os"

	"cairn/server/config"
)

// startImport imports a bucket with one object from a second store, and returns that store when the object is copied.
func (s *advisedStore) startImport() *machine {
	s.Helper()
	old := addMachine(s.T, s.network, "old", "", "listen: old:9000", "admin-listen: old:9001")
	s.nodes = map[string]*machine{"old": old}
	old.start()
	old.send("PUT", "/archive", "")
	old.send("PUT", "/archive/first", "first")
	keys, err := config.ReadCredentials(old.dir)
	s.must(err)
	s.must(os.WriteFile("old.secret", []byte(keys.SecretKey), 0o600))
	flags := " --endpoint http://old:9000 --no-tls --secret-key-file old.secret --access-key " + keys.AccessKey
	s.says(true, "cairn import plan"+flags, "1 bucket with 1 version")
	s.says(true, "cairn import start --timeout 10m"+flags, "Point your clients at cairn")
	s.says(true, "cairn import status --wait --timeout 10m", "1 of 1 version")
	s.says(true, "cairn status", "from http://old:9000: running")
	return old
}

// importStates returns the states of a store that imports another one.
func importStates() []advised {
	return []advised{
		{name: "old store down", id: "import-waiting", says: "connection to the old store fails", words: true, cause: func(s *advisedStore) {
			s.startImport().halt()
			s.do("cairn import switched")
		}, last: func(s *advisedStore) {
			s.nodes["old"].start()
			s.says(true, "cairn import finish --timeout 1h", "The import is finished")
		}},
		{name: "import blocked", id: "import-problems", says: "finish the import again", cause: func(s *advisedStore) {
			old := s.startImport()
			old.send("PUT", "/archive?policy", `{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject*", "Resource": "arn:aws:s3:::archive/second"}}`)
			old.send("PUT", "/archive/second", "second")
			s.says(false, "cairn import finish --timeout 1h", `archive/"second"`)
		}, first: func(s *advisedStore) {
			s.nodes["old"].send("DELETE", "/archive?policy", "")
			s.says(true, "cairn import finish --timeout 1h", "The import is finished")
		}, last: func(s *advisedStore) { s.send("GET", "/archive/second", "") }},
	}
}
