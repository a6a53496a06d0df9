// Package e2e runs the cairn binary like its users: with real clients (aws-cli, boto3, the AWS SDK
// for Go v2, rclone, s3cmd), the README's tour word for word, invalid requests, kill -9 during
// writes, lost zones and corrupt data.
//
// The tests have the build tag e2e, and those that take many minutes also the tag long. .ci/steps says
// when each one runs. A missing tool is a failure, never a skip: .ci/run installs all of them.
//
// Tests of clusters mostly wait for nodes to find and elect each other. They run in parallel, after
// the others.
//
// testdata/frozen has stores that the releases have written. frozenarchive_test.go describes them, and
// freeze_test.go writes them.
//
// With CAIRN_E2E_ENDPOINT, CAIRN_E2E_ACCESS_KEY and CAIRN_E2E_SECRET_KEY, the tests of clients and
// requests run against the S3 server at that address, to compare its responses.
//
// CAIRN_E2E_LOG sets the servers' log level, and CAIRN_E2E_RACE=1 builds them with the race
// detector. CAIRN_E2E_ROUNDS is the number of kills in TestKill (15; below 10, the tests of
// clusters lose each zone once). CAIRN_E2E_KEEP is a directory for the complete logs of servers
// whose test failed.
package e2e
