// Package admission bounds the total memory of clients' requests and their responses. A request is charged while it is
// handled, a response until its bytes are written to the connection. Clients that send requests and do not read the
// responses therefore use up the quota, but not the process's memory.
//
// # Packages
//
//	admission  the quota and its accounts, and the charges of HTTP requests
//	grpcmeter  gRPC requests until a handler receives them
//	grpclimit  gRPC requests while they are handled, and their responses
//
// # Shares
//
// Each connection has an account. An account may hold at most as much as is still free: a single account half of the
// quota, two accounts a third each, a hundred about a hundredth each. There is always memory left for the next
// connection, however many greedy ones exist. (Switches share their packet buffers in this way: Choudhury and Hahne,
// Dynamic Queue Length Thresholds, 1998.)
//
// # Order
//
// Memory is charged before it is allocated: a value is copied from the store only once there is room for it, and the
// memory reserved for a response becomes the charge of the encoded response in one step. Hundreds of requests may be at
// this point at the same time, and a moment without a charge would admit all of them. A response that
// turns out much larger than its reservation is dropped if there is no room for it.
//
// # Waiting
//
// A request that finds no room waits for at most WaitTimeout. Waiting requests already take memory, so only a quarter
// of the quota may wait at the same time; beyond that, requests fail immediately. There is no queue: a waiting request
// retries every 5 to 40 ms, so no client waits behind a greedy one.
//
// # Clients that do not read
//
// A response makes progress whenever a piece of it is written to the connection. If it makes none for one to two
// sweep intervals, the client is disconnected: gRPC has no other way to discard a message that waits for the client's
// flow-control window.
//
// The last response of a stream, which includes every response to a unary request, is an exception. When a client
// resets a stream while gRPC takes over its last response, gRPC drops the response without freeing it (grpc-go 1.85,
// loopyWriter.preprocessData). This looks like a response that is never read, although the client reads. Last responses
// without progress are therefore tolerated while those of all clients together take at most a quarter of the quota.
// Beyond that, the clients with the most bytes of them are disconnected: clients that do not read, or a client whose
// dropped responses have accumulated that much. Three quarters of the quota always remain available.
//
// # HTTP
//
// HTTP connections have accounts, too. A response that the JSON gateway translates stays charged until its JSON is
// written (Relay). It counts twice, because the JSON is larger than the response and both exist for a moment. Headers
// and body of a request are charged from their arrival until the request ends.
//
// # Watchers
//
// A watcher and its keys are charged until it ends. Events that wait for watchers have a separate limit, see package
// watch.
//
// # Requests that are arriving
//
// A gRPC request is charged once it has arrived completely. Until then package grpcmeter charges it to a second quota
// of the same size. That package also disconnects clients that do not read the response to a unary request.
package admission
