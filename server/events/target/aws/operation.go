package aws

import "context"

// operation is one method of a client of the SDK. A field with the client itself would make the linker keep all its
// methods, which take several MiB.
type operation[Input, Output, Options any] = func(context.Context, *Input, ...func(*Options)) (*Output, error)
