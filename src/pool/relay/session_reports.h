// Passes what a server reports about its session to the parts that follow it, whoever has sent the request.
#pragma once

#include "pool/login/admission.h"

namespace pgdba::pool {

class SessionReports : Component<Admission> {
 public:
  using Component::Component;
  void command_completed(Server& server, std::string_view tag) const;
  void parameter_status(Server& server, std::string_view body) const;
  // A listener recognizes its own notifications by the process ID of its login.
  static bool is_own_notification(const Server& server, std::string_view message);
  static void send_notification(Server& server, std::string_view message);
};

}  // namespace pgdba::pool
