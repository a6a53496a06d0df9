package netsim

// InFlightBytesMax is for the tests that use memnet. They are in package netsim_test, because memnet imports netsim.
const InFlightBytesMax = inFlightBytesMax
