"""Tables of SQLModel with each kind of relationship."""

from decimal import Decimal
from typing import Any, Optional

from sqlmodel import JSON, Field, Relationship, SQLModel


class PlayerSkill(SQLModel, table=True):
    player_id: int = Field(primary_key=True, foreign_key="player.id")
    skill_id: int = Field(primary_key=True, foreign_key="skill.id")


class Skill(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    name: str


class Club(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    name: str
    players: list["Player"] = Relationship(back_populates="club", cascade_delete=True)


class Player(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    name: str
    pay: Decimal = Field(default=Decimal(1), max_digits=8, decimal_places=2)
    extras: dict[str, Any] = Field(default_factory=dict, sa_type=JSON)
    club_id: int | None = Field(default=None, foreign_key="club.id")
    club: Optional[Club] = Relationship(back_populates="players")  # noqa: UP045
    skills: list[Skill] = Relationship(link_model=PlayerSkill)
