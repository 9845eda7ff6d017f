"""The pages of the project."""

from billing import views
from django.urls import path

urlpatterns = [
    path("", views.customers, name="customers"),
    path("sign-up/", views.sign_up, name="sign-up"),
    path("cancel/<uuid:customer_id>/", views.cancel, name="cancel"),
]
