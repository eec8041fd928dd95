// The Inventory service. Replicas keep no state, so any of them can handle any call. Its keys are:
//
//   shop/inventory/stock/ITEM        the number of available items, in decimal
//   shop/inventory/deliveries/ID     the marker of a Restock call, which holds its Receipt
//   shop/inventory/reservations/ID   the marker of a Reserve call, likewise
#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "replica.h"
#include "shop.grpc.pb.h"
#include "store.h"
#include "tracing.h"
#include "validation.h"

namespace shop {
namespace {

class InventoryService final : public Inventory::Service {
 public:
  explicit InventoryService(Store* store) : store_(store) {}

  grpc::Status Restock(grpc::ServerContext* context, const StockChange* change,
                       Receipt* receipt) override {
    const ServerSpan span(*context, "shop.Inventory/Restock");
    return ApplyOnce(*context, "shop/inventory/deliveries/", *change, /*sign=*/1, receipt);
  }

  grpc::Status Reserve(grpc::ServerContext* context, const StockChange* change,
                       Receipt* receipt) override {
    const ServerSpan span(*context, "shop.Inventory/Reserve");
    return ApplyOnce(*context, "shop/inventory/reservations/", *change, /*sign=*/-1, receipt);
  }

  grpc::Status GetStock(grpc::ServerContext* context, const StockRequest* request,
                        Stock* stock) override {
    const ServerSpan span(*context, "shop.Inventory/GetStock");
    Entry entry;
    return ReadStock(request->item(), &entry, stock);
  }

  grpc::Status WatchStock(grpc::ServerContext* context, const StockRequest* request,
                          grpc::ServerWriter<Stock>* writer) override {
    while (true) {
      Entry entry;
      Stock stock;
      if (grpc::Status status = ReadStock(request->item(), &entry, &stock); !status.ok())
        return status;
      if (!writer->Write(stock)) return grpc::Status::CANCELLED;
      if (grpc::Status status = store_->AwaitChange(entry, *context); !status.ok()) return status;
    }
  }

 private:
  // Changes the stock once for each ID, however often and on however many replicas it is called.
  //
  // The transaction that changes the stock also creates a marker key, on the condition that the
  // marker does not exist. So the marker exists if and only if the change has been decided, and a
  // replica can die at any line of this function.
  grpc::Status ApplyOnce(const grpc::ServerContext& context, const std::string& marker_prefix,
                         const StockChange& change, int64_t sign, Receipt* receipt) {
    if (grpc::Status status = CheckRequest(change); !status.ok()) return status;

    while (!context.IsCancelled()) {
      Entry marker;
      if (grpc::Status status = store_->Get(marker_prefix + change.id(), &marker); !status.ok())
        return status;
      if (marker.exists()) return ReplayReceipt(marker, change, receipt);

      Entry entry;
      Stock stock;
      if (grpc::Status status = ReadStock(change.item(), &entry, &stock); !status.ok())
        return status;
      const int64_t available = stock.available() + sign * change.quantity();
      entry.value = std::to_string(available);

      // A rejection gets a marker too. Otherwise, a delayed attempt could take the items after the
      // caller has been told that there are none.
      *receipt->mutable_change() = change;
      receipt->set_applied(available >= 0);
      marker.value = receipt->SerializeAsString();
      std::vector<Entry> writes = {marker};
      if (receipt->applied()) writes.push_back(entry);

      bool committed = false;
      const grpc::Status status = store_->Commit(writes, &committed);
      if (!status.ok() || committed) return status;
      // Another call has changed the stock or created the marker. Start over.
    }
    return grpc::Status::CANCELLED;
  }

  // Returns the outcome of the earlier call that created `marker`.
  static grpc::Status ReplayReceipt(const Entry& marker, const StockChange& change,
                                    Receipt* receipt) {
    if (!receipt->ParseFromString(marker.value))
      return {grpc::INTERNAL, marker.key + " is invalid"};
    if (receipt->change().item() != change.item() ||
        receipt->change().quantity() != change.quantity()) {
      return {grpc::ALREADY_EXISTS, change.id() + " was used for another item or quantity"};
    }
    return grpc::Status::OK;
  }

  // An item that was never delivered has a stock of zero.
  grpc::Status ReadStock(const std::string& item, Entry* entry, Stock* stock) {
    if (grpc::Status status = CheckName("item", item); !status.ok()) return status;
    if (grpc::Status status = store_->Get("shop/inventory/stock/" + item, entry); !status.ok())
      return status;

    int64_t available = 0;
    if (entry->exists() && !absl::SimpleAtoi(entry->value, &available))
      return {grpc::INTERNAL, entry->key + " is invalid"};
    stock->set_item(item);
    stock->set_available(available);
    return grpc::Status::OK;
  }

  Store* const store_;
};

}  // namespace
}  // namespace shop

int main() {
  shop::Replica replica("inventory");
  shop::InventoryService service(replica.store());
  replica.Serve(&service);
}
