// The Orders service. It keeps each Order under shop/orders/ID, and calls the Inventory service
// through the balancer. Replicas keep no state, so any of them can handle any call.
#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

#include "replica.h"
#include "shop.grpc.pb.h"
#include "store.h"
#include "tracing.h"
#include "validation.h"

namespace shop {
namespace {

constexpr char kRequestIdKey[] = "x-request-id";

class OrdersService final : public Orders::Service {
 public:
  OrdersService(Store* store, const std::shared_ptr<grpc::Channel>& balancer)
      : store_(store), inventory_(Inventory::NewStub(balancer)) {}

  // No transaction spans both services. Instead, an order advances in steps that can be repeated:
  // it is recorded as PENDING, and then gets the outcome of its reservation. A repeated call
  // continues at the step that the store shows.
  grpc::Status PlaceOrder(grpc::ServerContext* context, const PlaceOrderRequest* request,
                          Order* order) override {
    const ServerSpan span(*context, "shop.Orders/PlaceOrder");
    if (grpc::Status status = CheckRequest(*request); !status.ok()) return status;

    while (!context->IsCancelled()) {
      Entry entry;
      if (grpc::Status status = ReadOrder(request->id(), &entry, order); !status.ok())
        return status;

      if (!entry.exists()) {
        order->set_id(request->id());
        order->set_item(request->item());
        order->set_quantity(request->quantity());
        order->set_state(Order::PENDING);
      } else if (order->item() != request->item() || order->quantity() != request->quantity()) {
        return {grpc::ALREADY_EXISTS, request->id() + " was used for another item or quantity"};
      } else if (order->state() == Order::PENDING) {
        if (grpc::Status status = Reserve(*context, order); !status.ok()) return status;
      } else {
        return grpc::Status::OK;
      }

      // If another attempt has taken this step in the meantime, the next read shows its result.
      entry.value = order->SerializeAsString();
      bool committed = false;
      if (grpc::Status status = store_->Commit({entry}, &committed); !status.ok()) return status;
      if (committed && order->state() != Order::PENDING) return grpc::Status::OK;
    }
    return grpc::Status::CANCELLED;
  }

  grpc::Status GetOrder(grpc::ServerContext* context, const GetOrderRequest* request,
                        Order* order) override {
    const ServerSpan span(*context, "shop.Orders/GetOrder");
    if (grpc::Status status = CheckName("id", request->id()); !status.ok()) return status;
    Entry entry;
    if (grpc::Status status = ReadOrder(request->id(), &entry, order); !status.ok()) return status;
    if (!entry.exists()) return {grpc::NOT_FOUND, "there is no order " + request->id()};
    return grpc::Status::OK;
  }

 private:
  grpc::Status ReadOrder(const std::string& id, Entry* entry, Order* order) {
    if (grpc::Status status = store_->Get("shop/orders/" + id, entry); !status.ok()) return status;
    if (!order->ParseFromString(entry->value)) return {grpc::INTERNAL, entry->key + " is invalid"};
    return grpc::Status::OK;
  }

  // Sets the final state of `order`. The reservation has the order's ID, so every attempt gets the
  // same outcome.
  grpc::Status Reserve(const grpc::ServerContext& caller, Order* order) {
    // Passes on the caller's deadline and cancellation, its trace, and its ID in the access log.
    const auto context = grpc::ClientContext::FromServerContext(caller);
    ServerSpan::Propagate(context.get());
    const auto& metadata = caller.client_metadata();
    if (const auto id = metadata.find(kRequestIdKey); id != metadata.end())
      context->AddMetadata(kRequestIdKey, std::string(id->second.data(), id->second.size()));

    StockChange change;
    change.set_id(order->id());
    change.set_item(order->item());
    change.set_quantity(order->quantity());
    Receipt receipt;
    const grpc::Status status = inventory_->Reserve(context.get(), change, &receipt);
    if (status.ok()) order->set_state(receipt.applied() ? Order::CONFIRMED : Order::OUT_OF_STOCK);
    return status;
  }

  Store* const store_;
  const std::unique_ptr<Inventory::Stub> inventory_;
};

}  // namespace
}  // namespace shop

int main() {
  shop::Replica replica("orders");
  shop::OrdersService service(replica.store(), replica.balancer());
  replica.Serve(&service);
}
