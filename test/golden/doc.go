// Package golden checks that programs written for the last release keep working, except for what the changelog removes.
// testdata/COMMIT records the interfaces of that release:
//
//	routes.txt    registered routes of the admin API, and the permission that each one needs
//	admin.txt     requests to real servers: status, content type, trailers and top-level fields of each response
//	json.txt      field paths and types of the JSON that the admin API accepts and returns, and that commands print
//	output.txt    exit codes of commands, and which JSON they print
//	commands.txt  commands, arguments, flags, short flags, defaults and environment variables
//	config.txt    configuration keys, variables without a flag, and the settings of each kind of event target
//	metrics.txt   metrics with their types, labels and fixed label values
//	events.txt    the payload of each type of event in each format, for fixed input
//	webhooks.txt  headers and fields that a webhook receives from a real server
//
// Each line is a subject and its properties, separated by tabs. The current code must have every recorded subject with
// all of its recorded properties. New subjects and properties pass. The wording of texts is not recorded.
//
// In json.txt, [] is any element of a list and {} any value of a map. "always" marks a field that is never omitted, and
// "seen" one that a real server has sent. In metrics.txt, "served" marks a metric that a real server has exported.
//
// # Recording a release
//
// Delete the old directory and the entries of removals in removed_test.go. Then run this on the released code, and commit
// the new directory:
//
//	CAIRN_TEST_RECORD=$(git rev-parse --short=8 HEAD) go test -tags integration -count=1 ./test/golden
//	go test -tags integration -count=20 ./test/golden
//
// The second command finds properties that depend on timing. If a new route has no successful request, it also fails:
// add a step to scenario_test.go and its types to bodies_test.go, delete the new directory, and record again.
//
// Never edit the record of a release to make a test pass. A deliberate removal needs a row in the changelog's table, and
// an entry in removed_test.go. If code moves, change the imports here. Only bodies_test.go, store_test.go and the tests
// of the configuration, metrics and events name Go types of cairn.
package golden
